/**
 * Checks alerting rules with Prometheus's own tool, `promtool test rules`. That tool takes the values of
 * metrics over time, evaluates the rules, and compares the alerts that fire with the expected ones.
 *
 * The first test gives it metrics from three real nodes, which run in this process. The second runs the tests
 * that come with the alerts in `deploy/monitoring`.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Nodes from "../../packages/etcd/test/support/Nodes.ts"
import { temporaryDirectory } from "../support/Command.ts"
import * as Programs from "./Programs.ts"

/** Alerts such as an operator of etcd may already have. They use the names of etcd's metrics. */
const rules = [
  { alert: "NoLeader", expr: "etcd_server_has_leader == 0" },
  { alert: "NearQuota", expr: "etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.95" },
  {
    alert: "FailingCalls",
    expr: 'sum by (grpc_method) (increase(grpc_server_handled_total{grpc_code="NotFound"}[2m])) > 0'
  }
]

/** Reads a node's metrics. Returns the value of each series, by its name and labels. */
const scrape = (url: string) =>
  Effect.promise(async () => {
    const response = await fetch(`${url}/metrics`)
    const text = await response.text()
    // Each line that is not a comment has the form `name{labels} value`.
    const samples = text.matchAll(/^(\w.*) (\S+)$/gm)
    return new Map(Array.from(samples, ([, series, value]) => [series!, value!]))
  })

/**
 * In promtool's format: at this time, the alert fires once for each of the sets of labels, and so not at all
 * if there are none.
 */
const expectedAlerts = (time: string, alert: string, labelSets: ReadonlyArray<object>) => ({
  eval_time: time,
  alertname: alert,
  exp_alerts: labelSets.map((labels) => ({ exp_labels: labels }))
})

it.live(
  "alerts on etcd's metrics are silent on a healthy cluster, and report a lost leader and a failed call",
  () =>
    Effect.gen(function* () {
      const [survivor, ...others] = yield* Nodes.start({ size: 3 })
      const { etcd, node, url } = survivor!
      // This call fails with NotFound, because there is no such lease.
      const makeFailingCall = Effect.flip(etcd.call("LeaseRevoke", { ID: 1n }))

      // Scrape the healthy cluster. One call fails first, so that its counter exists and can later increase.
      yield* makeFailingCall
      const healthy = yield* scrape(url)
      // NearQuota never fires in this test, but that must not be because its metrics are missing.
      assert.containsAllKeys(healthy, ["etcd_mvcc_db_total_size_in_bytes", "etcd_server_quota_backend_bytes"])

      // Scrape again after another failed call, and after the node has lost its majority.
      yield* makeFailingCall
      yield* Effect.forEach(others, ({ stop }) => stop, { concurrency: 2 })
      yield* Programs.eventually(node.status, ({ leader }) => leader === null)
      const unhealthy = yield* scrape(url)

      // Tell promtool that the cluster was healthy at minutes 0 and 1, and unhealthy at minute 2.
      const test = {
        interval: "1m",
        input_series: Array.from(unhealthy, ([series, unhealthyValue]) => {
          // An underscore stands for a missing sample.
          const healthyValue = healthy.get(series) ?? "_"
          return { series, values: `${healthyValue} ${healthyValue} ${unhealthyValue}` }
        }),
        alert_rule_test: [
          ...rules.map(({ alert }) => expectedAlerts("1m", alert, [])),
          expectedAlerts("2m", "NoLeader", [{}]),
          expectedAlerts("2m", "NearQuota", []),
          expectedAlerts("2m", "FailingCalls", [{ grpc_method: "LeaseRevoke" }])
        ]
      }
      // promtool reads YAML, of which JSON is a subset.
      const directory = yield* temporaryDirectory
      writeFileSync(join(directory, "rules.json"), JSON.stringify({ groups: [{ name: "etcd", rules }] }))
      writeFileSync(
        join(directory, "test.json"),
        JSON.stringify({ rule_files: ["rules.json"], tests: [test] })
      )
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
