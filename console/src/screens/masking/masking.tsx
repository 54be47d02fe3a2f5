// The masking rules of a branch, and the schema-only and anonymized branches of the project.

import { Button } from '@mantine/core';
import { Plus } from 'lucide-react';
import { useProjectScope } from '../../shell/scope';
import { ViewerNotice } from '../../shell/sql_target';
import { openDialog } from '../../ui/dialogs';
import { Tabs } from '../../ui/layout';
import { useChoice } from '../../ui/url';
import { CreateBranchDialog } from '../branches/create_branch';
import { Copies } from './copies';
import { Rules, useRuleDrafts } from './rules';

export default function MaskingScreen() {
  const { branch, isMember } = useProjectScope();
  const [view, setView] = useChoice('view', ['rules', 'copies']);
  const [drafts] = useRuleDrafts(branch);
  return (
    <>
      <div className="toolbar" style={{ padding: '0 12px 0 16px' }}>
        <h1 style={{ fontSize: 15 }}>Masking</h1>
        <Tabs
          inset
          label="View"
          value={view}
          onChange={setView}
          tabs={[
            ['rules', 'Rules'],
            ['copies', 'Copies'],
          ]}
        />
        <div className="grow" />
        {isMember && (
          <Button
            leftSection={<Plus />}
            // The copy would use the saved rules, which may keep a column that the screen shows as masked.
            disabled={drafts.size > 0}
            onClick={() => openDialog(<CreateBranchDialog parent={branch} contents="anonymized" />)}
          >
            New anonymized branch
          </Button>
        )}
      </div>
      {!isMember ? <ViewerNotice /> : view === 'rules' ? <Rules key={branch.id} /> : <Copies />}
    </>
  );
}
