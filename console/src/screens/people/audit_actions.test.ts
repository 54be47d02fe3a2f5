import assert from 'node:assert/strict';
import { test } from 'node:test';
import { describeAction } from './audit_actions';

test('known requests are described, and others stay as they are', () => {
  assert.equal(describeAction('DELETE projects/:project/branches/:branch'), 'Delete a branch');
  assert.equal(describeAction('POST projects/:project/branches/:branch/restore'), 'Restore a branch');
  for (const action of ['GET projects', 'POST projects/:project/merge', 'helium user add'])
    assert.equal(describeAction(action), action);
});
