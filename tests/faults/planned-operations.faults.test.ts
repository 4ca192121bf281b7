/** The whole matrix of planned operations. The gate runs a few of its cases, in `packages/node`. */
import * as Matrix from "../support/planned/Matrix.ts"

for (const each of Matrix.allCases) Matrix.test(each)
