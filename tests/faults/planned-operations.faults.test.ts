/**
 * Tests that a planned operation, such as a restart, an upgrade or a change of members, fails no call. This
 * file runs all the cases that `Matrix.ts` defines. The CI gate runs only a few of them, in
 * `packages/node/test/planned-operations.slow.test.ts`.
 */
import * as Matrix from "../support/planned/Matrix.ts"

for (const testCase of Matrix.allCases) Matrix.test(testCase)
