/**
 * The field with the crons of features. If it were `crons`, a spread would replace those of the class, or be
 * replaced by them. This file imports nothing, because pages load it with `Contract`.
 */
export const cronsKey = Symbol.for("effect-raft/Feature/crons")
