import './main.css';
import { MantineProvider } from '@mantine/core';
import { Notifications } from '@mantine/notifications';
import { QueryClientProvider } from '@tanstack/react-query';
import { createRoot } from 'react-dom/client';
import { useLocation } from 'wouter';
import { queryClient, token } from './api/client';
import { InvitationScreen } from './screens/sign_in/invitation';
import { SignInScreen } from './screens/sign_in/sign_in';
import { Shell } from './shell/shell';
import { cssVariables, theme } from './styles/theme';
import { ErrorBoundary } from './ui/states';
import { useStore } from './ui/store';

function App() {
  const [path] = useLocation();
  const isSignedIn = useStore(token) !== null;
  if (path === '/invitation') return <InvitationScreen />;
  return isSignedIn && !path.startsWith('/sign-in') ? <Shell /> : <SignInScreen />;
}

createRoot(document.getElementById('root')!).render(
  <MantineProvider theme={theme} cssVariablesResolver={cssVariables} defaultColorScheme="auto">
    <QueryClientProvider client={queryClient}>
      <ErrorBoundary>
        <App />
      </ErrorBoundary>
      <Notifications limit={3} position="top-center" containerWidth={420} />
    </QueryClientProvider>
  </MantineProvider>,
);
