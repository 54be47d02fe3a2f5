// Monitors one endpoint. The data comes from the endpoint's agent, so this screen does not keep the endpoint awake.

import { Cpu, Lock } from 'lucide-react';
import { useEndpoints } from '../../api/queries';
import type { Endpoint } from '../../api/types';
import { useProjectScope } from '../../shell/scope';
import { Page, Tabs } from '../../ui/layout';
import { Picker } from '../../ui/picker';
import { Empty, Loaded } from '../../ui/states';
import { setParameters, useChoice, useParameters } from '../../ui/url';
import { Charts } from './charts';
import { Logs } from './logs';
import { Sessions } from './sessions';
import { SlowQueries } from './slow_queries';

export default function MonitoringScreen() {
  const { project, branch, isAdmin, canChange } = useProjectScope();
  const parameters = useParameters();
  const [view, setView] = useChoice('view', ['charts', 'queries', 'sessions', 'logs']);
  const query = useEndpoints(project.id);
  const endpoints = query.data?.endpoints.filter((each) => each.branch_id === branch.id) ?? [];
  const endpoint: Endpoint | undefined =
    endpoints.find(({ id }) => id === parameters.endpoint) ??
    endpoints.find(({ type }) => type === 'read_write') ??
    endpoints[0];

  function content() {
    if (!endpoint)
      return (
        <Empty icon={Cpu} title="This branch has no endpoint">
          There is nothing to monitor.
        </Empty>
      );
    if (view === 'charts') return <Charts endpoint={endpoint} />;
    if (!(view === 'logs' ? isAdmin : canChange(branch)))
      return (
        <Empty icon={Lock} title="You do not have access">
          Statements and logs can contain data, so your role cannot see them here.
        </Empty>
      );
    if (view === 'logs') return <Logs />;
    return view === 'queries' ? <SlowQueries endpoint={endpoint} /> : <Sessions endpoint={endpoint} />;
  }

  const options = endpoints.map(({ id, type }) => ({
    value: id,
    label: `${type === 'read_write' ? 'Primary' : 'Replica'} ${id}`,
  }));
  return (
    <Page
      title="Monitoring"
      actions={
        endpoint &&
        view !== 'logs' && (
          <Picker
            label="Endpoint"
            icon={Cpu}
            value={endpoint.id}
            options={options}
            onChange={(id) => setParameters({ endpoint: id })}
          />
        )
      }
    >
      <div style={{ marginTop: -14 }}>
        <Tabs
          label="View"
          value={view}
          onChange={setView}
          tabs={[
            ['charts', 'Charts'],
            ['queries', 'Slow queries'],
            ['sessions', 'Sessions and locks'],
            ['logs', 'Logs'],
          ]}
        />
      </div>
      <Loaded query={query}>{content}</Loaded>
    </Page>
  );
}
