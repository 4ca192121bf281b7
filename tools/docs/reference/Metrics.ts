/**
 * Generates docs/reference/metrics.md, which has one table for each group in `MetricGroups.ts`.
 *
 * A metric's type and meaning come from its definition in the packages' sources, so the page has the same
 * description as `/metrics`. Generating throws unless the groups list each defined metric exactly once.
 */
import { processGauges } from "../../../packages/node/src/internal/admin/ProcessMetrics.ts"
import { code, joinBlocks, table } from "./Markdown.ts"
import { type MetricGroup, metricGroups } from "./MetricGroups.ts"
import { listSources, read } from "./Source.ts"

interface Definition {
  /** "counter", "gauge" or "histogram". */
  readonly type: string
  readonly description: string
}

/** The definitions of all metrics, by name. */
type Definitions = ReadonlyMap<string, Definition>

const intro = `A node serves these at \`/metrics\` for Prometheus, and [monitoring](../guides/operate/monitoring.md) has alerts.
All \`raft_\` metrics also have the labels \`node\` and \`group\`.`

export const formatMetrics = (groups: ReadonlyArray<MetricGroup> = metricGroups): string => {
  const definitions = readDefinitions()
  checkEachIsListedOnce(definitions, groups)
  return joinBlocks([intro, ...groups.map((group) => formatGroup(group, definitions))])
}

const formatGroup = (group: MetricGroup, definitions: Definitions): string => {
  const rows = Object.entries(group.labelsByMetric).map(([name, labels]) => {
    const definition = definitions.get(name)
    if (definition === undefined) throw new Error(`MetricGroups.ts lists ${name}, which no package defines`)
    return [code(name), definition.type, labels.map(code).join(", "), definition.description]
  })
  return joinBlocks([
    `## ${group.title}`,
    group.intro,
    table(["metric", "type", "labels", "meaning"], rows),
    group.notes
  ])
}

const checkEachIsListedOnce = (definitions: Definitions, groups: ReadonlyArray<MetricGroup>): void => {
  for (const name of definitions.keys()) {
    const count = groups.filter(({ labelsByMetric }) => name in labelsByMetric).length
    if (count !== 1) throw new Error(`${name} must be in one group of MetricGroups.ts, but is in ${count}`)
  }
}

/**
 * Matches a definition such as `Metric.counter("name", { description: "text"`, and captures the type, the
 * name and the text. The description is found only if it is the first option.
 */
const definitionPattern = /Metric\.(counter|gauge|histogram)\(\s*"(\w+)"(?:,\s*\{\s*description:\s*"(.*?)")?/g

const readDefinitions = (): Definitions => {
  const definitions = new Map<string, Definition>()
  for (const file of listSources()) {
    for (const [, type, name, description] of read(file).matchAll(definitionPattern)) {
      if (description === undefined) throw new Error(`${name} in packages/${file} has no description`)
      definitions.set(name!, { type: type!, description })
    }
  }
  // The process's gauges are not defined with Effect's `Metric`, so the pattern misses them.
  for (const [name, description] of Object.entries(processGauges))
    definitions.set(name, { type: "gauge", description })
  return definitions
}
