/** The long form of the property test in `keys.test.ts`. `TEST_SCALE=10` gives 5,000 schemas. */
import { it } from "@effect/vitest"
import { scaled } from "../../../../tools/vitest/Scale.ts"
import * as KeyRuns from "../support/KeyRuns.ts"

const runs = scaled(500, 50)

it(
  "with random schemas, queries and writes, no answer is stale, and subscribers do not change the digest",
  () => void process.stdout.write(`${runs} schemas: ${JSON.stringify(KeyRuns.runSeeds(runs))}\n`),
  // The default timeout does not grow with the scale.
  runs * 2_000
)
