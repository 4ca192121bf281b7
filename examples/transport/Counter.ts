/** The counter of the README. Any state machine would do. */
export { Counter } from "../../docs/snippets/Counter.ts"
