/** `pnpm docs:performance`: rewrites the tables of the README and of PERFORMANCE.md, and draws docs/charts. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Chart from "./Chart.ts"
import * as Published from "./Published.ts"

const all = Published.readAll()

for (const page of Published.pages) {
  const file = NodePath.join(Published.root, page)
  NodeFs.writeFileSync(file, Published.fillTables(NodeFs.readFileSync(file, "utf8"), all))
}

for (const [name, chart] of Object.entries(Published.toCharts(all)))
  NodeFs.writeFileSync(NodePath.join(Published.root, "docs/charts", `${name}.svg`), await Chart.toSvg(chart))
