/**
 * Tests that a planned operation, such as a restart, an upgrade or a change of members, fails no call. Each
 * operation of `Matrix.ts` runs with each kind of state and each size of cluster. These combinations take the
 * distances between the nodes in turn. With a `TEST_SCALE` above 1, each runs at every distance.
 */
import { scale } from "../../tools/vitest/Scale.ts"
import * as Matrix from "../support/planned/Matrix.ts"

const combinations = Map.groupBy(Matrix.allCases, ([operation, state, , size]) =>
  [operation, state, size].join()
)
const oneDistanceEach = Array.from(combinations.values(), (cases, index) => cases[index % cases.length]!)

for (const testCase of scale > 1 ? Matrix.allCases : oneDistanceEach) Matrix.test(testCase)
