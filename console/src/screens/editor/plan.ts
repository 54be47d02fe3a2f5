// Interprets the output of EXPLAIN (FORMAT JSON). Source: PostgreSQL 18, "Using EXPLAIN".

type Properties = Record<string, unknown>;

export interface PlanNode {
  title: string;
  /** The table or index, and the main condition or key. */
  subject: string;
  condition: string;
  estimatedRows: number;
  /** Per loop, as in EXPLAIN. It is missing without ANALYZE. */
  actualRows?: number;
  loops: number;
  /** Milliseconds with ANALYZE, otherwise cost. `self` excludes the children. */
  total: number;
  self: number;
  warnings: string[];
  properties: Properties;
  children: PlanNode[];
}

export interface Plan {
  root: PlanNode;
  isAnalyzed: boolean;
  planningMs?: number;
  executionMs?: number;
  json: string;
}

const MISESTIMATE_FACTOR = 100;
const FILTERED_ROWS_MIN = 10_000;
const AGGREGATE_PREFIXES: Properties = { Hashed: 'Hash', Sorted: 'Group', Mixed: 'Mixed' };

const numberOf = (value: unknown) => (typeof value === 'number' ? value : undefined);

function titleOf(node: Properties) {
  let type = String(node['Node Type']);
  if (type === 'ModifyTable') type = String(node['Operation']);
  if (type === 'Aggregate') type = `${AGGREGATE_PREFIXES[String(node['Strategy'])] ?? ''}Aggregate`;
  const join = node['Join Type'];
  if (join && join !== 'Inner') type = `${type.replace(/ Join$/, '')} ${join} Join`;
  return node['Parallel Aware'] ? `Parallel ${type}` : type;
}

function warningsOf(node: Properties, mayStopEarly: boolean) {
  const warnings: string[] = [];
  const actual = numberOf(node['Actual Rows']);
  if (actual === undefined) return warnings;
  if (node['Actual Loops'] === 0) return ['Never executed'];
  const ratio = Math.max(actual, 1) / Math.max(numberOf(node['Plan Rows']) ?? 1, 1);
  if (ratio >= MISESTIMATE_FACTOR) warnings.push(`${Math.round(ratio)}× more rows than estimated`);
  if (1 / ratio >= MISESTIMATE_FACTOR && !mayStopEarly)
    warnings.push(`${Math.round(1 / ratio)}× fewer rows than estimated`);
  const removed = numberOf(node['Rows Removed by Filter']) ?? 0;
  if (removed >= FILTERED_ROWS_MIN && removed > 9 * actual)
    warnings.push(`Filter discards ${Math.floor((100 * removed) / (removed + actual))}% of rows`);
  if (node['Sort Space Type'] === 'Disk' || (numberOf(node['Hash Batches']) ?? 1) > 1 || numberOf(node['Disk Usage']))
    warnings.push('Spills to disk');
  return warnings;
}

/** `processes` is the number of processes that run the node at the same time. */
function readNode({ Plans, ...node }: Properties, processes: number, mayStopEarly: boolean): PlanNode {
  const workers = numberOf(node['Workers Launched']);
  const children = ((Plans ?? []) as Properties[]).map((child) =>
    readNode(child, workers === undefined ? processes : workers + 1, mayStopEarly || node['Node Type'] === 'Limit'),
  );
  const loops = numberOf(node['Actual Loops']) ?? 1;
  const time = numberOf(node['Actual Total Time']);
  const total = time === undefined ? (numberOf(node['Total Cost']) ?? 0) : (time * loops) / processes;
  const relation = node['Relation Name'] ?? node['CTE Name'] ?? node['Function Name'];
  const conditions = [
    'Index Cond',
    'Hash Cond',
    'Merge Cond',
    'Recheck Cond',
    'Join Filter',
    'Filter',
    'Sort Key',
    'Group Key',
  ];
  return {
    title: titleOf(node),
    subject: [relation && `on ${relation}`, node['Index Name'] && `using ${node['Index Name']}`]
      .filter(Boolean)
      .join(' '),
    condition: [conditions.map((name) => node[name]).find(Boolean) ?? []].flat().join(', '),
    estimatedRows: numberOf(node['Plan Rows']) ?? 0,
    actualRows: numberOf(node['Actual Rows']),
    loops,
    total,
    self: Math.max(0, total - children.reduce((sum, child) => sum + child.total, 0)),
    warnings: warningsOf(node, mayStopEarly),
    properties: node,
    children,
  };
}

/** Returns undefined if the text is no plan. */
export function parsePlan(json: string): Plan | undefined {
  try {
    const [top] = JSON.parse(json);
    if (!top.Plan['Node Type']) return undefined;
    return {
      root: readNode(top.Plan, 1, false),
      isAnalyzed: 'Actual Total Time' in top.Plan,
      planningMs: numberOf(top['Planning Time']),
      executionMs: numberOf(top['Execution Time']),
      json,
    };
  } catch {
    return undefined;
  }
}

export const allNodes = (node: PlanNode): PlanNode[] => [node, ...node.children.flatMap(allNodes)];
