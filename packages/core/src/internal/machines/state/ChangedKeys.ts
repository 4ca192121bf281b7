/**
 * Finds the keys in which a `HashMap` or `HashSet` may differ from an earlier one, for `SnapshotLoss`.
 *
 * A handler changes such a collection in logarithmic time, because the new tree shares all other nodes with
 * the old one. If the check after each command scanned all keys, filling a large map would take quadratic
 * time. Effect has no function that compares two maps, so this module reads its private tree, and skips the
 * shared nodes. If it does not recognize that tree, it returns all keys, which is slow but correct.
 */
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"

type Hashed = HashMap.HashMap<unknown, unknown> | HashSet.HashSet<unknown>

/** A branch has `children`, a leaf has a `key`, and a node for keys with the same hash has `entries`. */
interface TreeNode {
  readonly children?: ReadonlyArray<TreeNode | undefined>
  readonly entries?: ReadonlyArray<readonly [key: unknown, value: unknown]>
  readonly key?: unknown
}

/** A `HashSet` keeps its items as the keys of a `HashMap`. */
interface WithTree {
  readonly _root?: TreeNode
  readonly keyMap?: WithTree
}

/** Returns each key that is new or has a new value, and possibly some others. */
export const list = (current: Hashed, earlier: Hashed): Iterable<unknown> => {
  const keys: Array<unknown> = []
  const root = rootOf(current)
  if (root !== undefined && collect(root, rootOf(earlier), keys)) return keys
  return HashSet.isHashSet(current) ? current : HashMap.keys(current)
}

const rootOf = (collection: Hashed): TreeNode | undefined => {
  const { _root, keyMap } = collection as WithTree
  return _root ?? keyMap?._root
}

/** Adds the keys under `node` that it does not share with `earlier`. Returns `false` at an unknown node. */
const collect = (node: TreeNode, earlier: TreeNode | undefined, keys: Array<unknown>): boolean => {
  if (Array.isArray(node.children)) {
    const children: NonNullable<TreeNode["children"]> = node.children
    const earlierChildren = earlier?.children ?? []
    return children.every(
      (child, at) =>
        child === undefined || earlierChildren.includes(child) || collect(child, earlierChildren[at], keys)
    )
  }
  if ("key" in node) keys.push(node.key)
  else if (node.entries !== undefined) for (const [key] of node.entries) keys.push(key)
  else return false
  return true
}
