// The list of a project's merge requests, or the review of the one that the URL names.

import { Button, SegmentedControl } from '@mantine/core';
import { GitPullRequest, Plus } from 'lucide-react';
import { Link } from 'wouter';
import type { MergeRequest } from '../../api/changes';
import { withQuery } from '../../api/client';
import { REFRESH_MS, useApi } from '../../api/queries';
import { branchUrl, useProjectScope } from '../../shell/scope';
import { ViewerNotice } from '../../shell/sql_target';
import { openDialog } from '../../ui/dialogs';
import { Ago, Card, List, Page, Tag } from '../../ui/layout';
import { Pager } from '../../ui/pager';
import { ActionButton, Empty, Loaded } from '../../ui/states';
import { setParameters, useChoice, useParameters } from '../../ui/url';
import { usePlaceInUrl } from '../diff/sections';
import { NewMergeRequestDialog } from './create';
import { StatusTag, describeRequest, isOpen } from './requests';
import { Review } from './review';
import { editRules } from './rules';

export default function MergeRequestsScreen() {
  const { request } = useParameters();
  const { isMember } = useProjectScope();
  if (!request) return <Requests />;
  if (isMember) return <Review key={request} id={request} />;
  return (
    <>
      <h1 className="hidden">Merge request</h1>
      <ViewerNotice />
    </>
  );
}

function Requests() {
  const { project, branch, branches, isMember } = useProjectScope();
  const [state] = useChoice('state', ['open', 'all']);
  const [{ cursors }, setPlace] = usePlaceInUrl();
  const query = useApi<{ merge_requests: MergeRequest[]; pagination?: { next?: string } }>(
    withQuery(`projects/${project.id}/merge_requests`, { state, limit: 50, cursor: cursors.at(-1) }),
    { refetchInterval: REFRESH_MS, staleTime: 0 },
  );
  const next = query.data?.pagination?.next;

  const list = (requests: MergeRequest[]) => (
    <List
      items={requests}
      itemKey={({ id }) => id}
      columns={[
        {
          title: 'Request',
          cell: (request) => (
            <>
              <Link className="strong" href={branchUrl(branch, 'merge-requests', { request: request.id })}>
                {request.title || describeRequest(request)}
              </Link>
              {request.title && <div className="dim small">{describeRequest(request)}</div>}
            </>
          ),
        },
        {
          title: 'State',
          cell: (request) => (
            <div className="row">
              <StatusTag request={request} />
              {isOpen(request) && request.approval.approved && <Tag tone="good">Approved</Tag>}
              {isOpen(request) && request.approval.required && !request.approval.approved && <Tag>Needs approval</Tag>}
            </div>
          ),
        },
        { title: 'Database', cell: (request) => request.database_name },
        { title: 'Author', cell: (request) => request.created_by },
        { title: 'Updated', right: true, cell: (request) => <Ago time={request.updated_at} /> },
      ]}
    />
  );

  return (
    <Page
      title="Merge requests"
      description="A request merges the changes of one branch into another, or undoes a change."
      actions={
        <>
          <SegmentedControl
            size="xs"
            aria-label="State"
            data={[
              { value: 'open', label: 'Open' },
              { value: 'all', label: 'All' },
            ]}
            value={state}
            onChange={(value) => setParameters({ state: value, cursors: '' })}
          />
          {isMember && <ActionButton action={() => editRules(project.id)}>Merge rules</ActionButton>}
          {isMember && (
            <Button
              variant="filled"
              leftSection={<Plus />}
              disabled={branches.length < 2}
              onClick={() => openDialog(<NewMergeRequestDialog source={branch} />)}
            >
              New merge request
            </Button>
          )}
        </>
      }
    >
      <Card>
        <Loaded query={query}>
          {({ merge_requests }) =>
            merge_requests.length > 0 ? (
              list(merge_requests)
            ) : (
              <Empty icon={GitPullRequest} title={state === 'open' ? 'No open merge requests' : 'No merge requests'}>
                Change the data or the schema on a branch, and then merge it into its parent.
              </Empty>
            )
          }
        </Loaded>
        {(next || cursors.length > 0) && (
          <Pager cursors={cursors} setCursors={(cursors) => setPlace({ cursors })} next={next} />
        )}
      </Card>
    </Page>
  );
}
