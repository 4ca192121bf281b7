/** The cases of the matrix of planned operations in which each of the cures shows. The long run has all. */
import * as Matrix from "../../../tests/support/planned/Matrix.ts"

Matrix.test(["a restart of the follower", "store", "between regions"])
Matrix.test(["the release of the leader's layer", "sql", "between regions"])
Matrix.test(["a restart of the leader", "engine", "with a far follower"])
Matrix.test(["the removal of the leader", "memory", "between regions"])
Matrix.test(["the removal of the follower", "store", "between regions"])
Matrix.test(["a restart of the leader", "sql", "in one zone", "with one voter"])
