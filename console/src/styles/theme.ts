// Connects Mantine's components to the colors in tokens.css.

import { type CSSVariablesResolver, createTheme, defaultVariantColorsResolver } from '@mantine/core';

export const theme = createTheme({
  fontFamily: 'var(--sans)',
  fontFamilyMonospace: 'var(--mono)',
  fontSizes: { xs: '12px', sm: '13px', md: '13px', lg: '15px', xl: '18px' },
  defaultRadius: 6,
  cursorType: 'pointer',
  respectReducedMotion: true,
  variantColorResolver(input) {
    const isDanger = input.color === 'red';
    if (input.variant === 'filled' && isDanger)
      return { background: '#c42534', hover: '#a81d2b', color: '#fff', border: 'none' };
    if (input.variant === 'filled')
      return { background: 'var(--text)', hover: 'var(--text-2)', color: 'var(--surface)', border: 'none' };
    if (input.variant === 'subtle')
      return {
        background: 'transparent',
        hover: 'var(--hover)',
        color: isDanger ? 'var(--bad)' : 'var(--text-2)',
        border: 'none',
      };
    const colors = defaultVariantColorsResolver(input);
    return isDanger ? { ...colors, color: 'var(--bad)' } : colors;
  },
  components: {
    Button: { defaultProps: { size: 'xs', variant: 'default' } },
    ActionIcon: { defaultProps: { variant: 'subtle' } },
    Portal: { defaultProps: { target: '#overlays' } },
    Tooltip: { defaultProps: { openDelay: 400, fz: 'xs', bg: 'var(--text)', c: 'var(--surface)' } },
    Menu: { defaultProps: { position: 'bottom-end', shadow: 'md', withInitialFocusPlaceholder: false } },
    TextInput: { defaultProps: { withAsterisk: false } },
    InputWrapper: { defaultProps: { inputWrapperOrder: ['label', 'input', 'description', 'error'] } },
  },
});

const variables = {
  '--mantine-color-body': 'var(--surface)',
  '--mantine-color-text': 'var(--text)',
  '--mantine-color-dimmed': 'var(--text-3)',
  '--mantine-color-placeholder': 'var(--text-3)',
  '--mantine-color-error': 'var(--bad)',
  '--mantine-color-anchor': 'var(--accent)',
  '--mantine-color-default': 'var(--surface)',
  '--mantine-color-default-hover': 'var(--hover)',
  '--mantine-color-default-color': 'var(--text)',
  '--mantine-color-default-border': 'var(--line-2)',
  '--mantine-color-disabled': 'var(--hover)',
  '--mantine-color-blue-filled': 'var(--accent-fill)',
  '--mantine-color-red-6': 'var(--bad)',
  '--mantine-color-gray-0': 'var(--hover)',
  '--mantine-color-gray-1': 'var(--hover)',
  '--mantine-color-gray-2': 'var(--line)',
  '--mantine-color-gray-3': 'var(--line)',
  '--mantine-color-gray-4': 'var(--line-2)',
  '--mantine-color-dark-0': 'var(--text)',
  '--mantine-color-dark-4': 'var(--line-2)',
  '--mantine-color-dark-5': 'var(--line)',
  '--mantine-color-dark-6': 'var(--sunken)',
  '--mantine-color-dark-7': 'var(--surface)',
  '--mantine-color-dark-8': 'var(--canvas)',
};

export const cssVariables: CSSVariablesResolver = () => ({ variables: {}, light: variables, dark: variables });
