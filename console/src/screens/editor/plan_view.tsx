import { Button } from '@mantine/core';
import { Download } from 'lucide-react';
import { useState } from 'react';
import { download } from '../../ui/download';
import { formatCompact, formatCount, formatDuration, formatPercent } from '../../ui/format';
import { Meter, Tag } from '../../ui/layout';
import { type Plan, type PlanNode, allNodes } from './plan';

/** Draws a plan as a tree. The bar of a node shows its own share of the time or cost. */
export function PlanView({ plan }: { plan: Plan }) {
  const nodes = allNodes(plan.root);
  const sum = nodes.reduce((total, node) => total + node.self, 0) || 1;
  const [selected, select] = useState(() =>
    nodes.reduce((slowest, node) => (node.self > slowest.self ? node : slowest)),
  );

  function draw(node: PlanNode, index: number) {
    const share = node.self / sum;
    return (
      <li key={index}>
        <button type="button" className="plain plan-node" aria-pressed={node === selected} onClick={() => select(node)}>
          <span className="grow">
            <span className="row">
              <span className="strong nowrap">{node.title}</span>
              <span className="dim truncate">{node.subject}</span>
              {node.warnings.map((warning) => (
                <Tag key={warning} tone="warn">
                  {warning}
                </Tag>
              ))}
            </span>
            <code className="dim truncate">{node.condition}</code>
          </span>
          <span className="plan-number dim">
            {formatCompact(node.actualRows ?? node.estimatedRows)} rows
            {node.loops > 1 && ` × ${formatCompact(node.loops)}`}
          </span>
          <span className="plan-share">
            <Meter ratio={share} tone={share >= 0.3 ? 'accent' : 'info'} />
          </span>
          <span className="plan-number">{plan.isAnalyzed ? formatDuration(node.self) : formatPercent(share)}</span>
        </button>
        {node.children.length > 0 && <ul>{node.children.map(draw)}</ul>}
      </li>
    );
  }

  const properties = Object.entries(selected.properties).filter(([, value]) => value !== 0 && value !== false);
  return (
    <>
      <div className="split">
        <div className="scroll">
          <ul className="plan" aria-label="Plan">
            {draw(plan.root, 0)}
          </ul>
        </div>
        <section className="plan-details" aria-label="Details of the node" tabIndex={0}>
          <h2>{selected.title}</h2>
          <dl>
            {properties.map(([name, value]) => (
              <div key={name}>
                <dt className="dim">{name}</dt>
                <dd>
                  {typeof value === 'number'
                    ? formatCount(value)
                    : typeof value === 'string'
                      ? value
                      : JSON.stringify(value)}
                </dd>
              </div>
            ))}
          </dl>
        </section>
      </div>
      <div className="statusbar">
        <span className="grow">
          {plan.isAnalyzed
            ? `Planning ${formatDuration(plan.planningMs ?? 0)} · Execution ${formatDuration(plan.executionMs ?? 0)}`
            : `Estimated cost ${formatCount(plan.root.total)}. The statement was not run.`}
        </span>
        <Button
          variant="subtle"
          leftSection={<Download />}
          onClick={() => download('plan.json', [plan.json], 'application/json')}
        >
          Export JSON
        </Button>
      </div>
    </>
  );
}
