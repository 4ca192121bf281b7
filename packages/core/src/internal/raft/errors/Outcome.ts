/**
 * Whether a command may have taken effect. `none`: it has not and will not. `unknown`: it may have, or may still.
 *
 * @category models
 * @since 0.1.0
 */
export type Outcome = "none" | "unknown"
