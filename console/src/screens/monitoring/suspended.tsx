import { Moon } from 'lucide-react';
import { change } from '../../api/client';
import { endpointPath } from '../../api/queries';
import type { Endpoint } from '../../api/types';
import { ActionButton, Empty } from '../../ui/states';

export function Suspended({ endpoint, children }: { endpoint: Endpoint; children: string }) {
  return (
    <Empty
      icon={Moon}
      title="The endpoint is suspended"
      action={
        <ActionButton action={() => change('POST', `${endpointPath(endpoint)}/start`)}>Start the endpoint</ActionButton>
      }
    >
      {children}
    </Empty>
  );
}
