/** Prometheus's own tool evaluates alerts on the metrics of real nodes. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Nodes from "../../packages/etcd/test/support/Nodes.ts"
import { temporaryDirectory } from "../support/Command.ts"
import * as Programs from "./Programs.ts"

const rules = [
  { alert: "NoLeader", expr: "etcd_server_has_leader == 0" },
  { alert: "NearQuota", expr: "etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.95" },
  {
    alert: "FailingCalls",
    expr: 'sum by (grpc_method) (increase(grpc_server_handled_total{grpc_code="NotFound"}[2m])) > 0'
  }
]

/** The value of each series. */
const scrape = (url: string) =>
  Effect.promise(async () => {
    const text = await (await fetch(`${url}/metrics`)).text()
    return new Map(Array.from(text.matchAll(/^(\w.*) (\S+)$/gm), ([, series, value]) => [series!, value!]))
  })

it.live("alerts that use etcd's metrics are silent on a healthy cluster, and fire when it is not", () =>
  Effect.gen(function* () {
    const [survivor, ...others] = yield* Nodes.start({ size: 3 })
    const { etcd, node, url } = survivor!
    const failCall = Effect.flip(etcd.call("LeaseRevoke", { ID: 1n }))
    yield* failCall
    const before = yield* scrape(url)
    yield* failCall
    yield* Effect.forEach(others, ({ stop }) => stop, { concurrency: 2 })
    yield* Programs.eventually(node.status, ({ leader }) => leader === null)
    const after = yield* scrape(url)

    const expect = (eval_time: string, alertname: string, ...labels: ReadonlyArray<object>) => ({
      eval_time,
      alertname,
      exp_alerts: labels.map((exp_labels) => ({ exp_labels }))
    })
    const test = {
      interval: "1m",
      input_series: Array.from(after, ([series, value]) => ({
        series,
        values: `${before.get(series) ?? "_"} ${before.get(series) ?? "_"} ${value}`
      })),
      alert_rule_test: [
        ...rules.map(({ alert }) => expect("1m", alert)),
        expect("2m", "NoLeader", {}),
        expect("2m", "NearQuota"),
        expect("2m", "FailingCalls", { grpc_method: "LeaseRevoke" })
      ]
    }
    // JSON is YAML too.
    const directory = yield* temporaryDirectory
    writeFileSync(join(directory, "rules.json"), JSON.stringify({ groups: [{ name: "etcd", rules }] }))
    writeFileSync(join(directory, "test.json"), JSON.stringify({ rule_files: ["rules.json"], tests: [test] }))
    assert.include(
      yield* Programs.run("promtool", ["test", "rules", join(directory, "test.json")]),
      "SUCCESS"
    )
  })
)

it.live("the alerts in deploy/monitoring pass their tests", () =>
  Effect.gen(function* () {
    const file = join(import.meta.dirname, "../../deploy/monitoring/alerts.test.yaml")
    assert.include(yield* Programs.run("promtool", ["test", "rules", file]), "SUCCESS")
  })
)
