/**
 * A radix tree, in which `WatchIndex` keeps the watches of keys and prefixes. It finds the items whose text
 * is a prefix of a key, and reads the key only as far as some item's text agrees with it.
 *
 * Apart from the root, a node exists only where a text ends or where two texts part. So there are at most two
 * nodes for each text, however long it is.
 */
import * as KeyText from "../store/KeyText.ts"

interface Node<Item> {
  /** The whole text from the root to this node. */
  readonly text: string
  parent: Node<Item> | undefined
  /** The children, by the code of their first character after `text`. A leaf has no map, to save memory. */
  children: Map<number, Node<Item>> | undefined
  /** The items that were added under `text`. */
  readonly items: Set<Item>
}

export class PrefixTree<Item> {
  private readonly root = makeNode<Item>("")
  /** The deepest node that the previous search has visited, until `restart` or a change of the tree. */
  private lastVisited: Node<Item> | undefined

  add(text: string, item: Item): void {
    this.restart()
    const deepest = descend(this.root, text)
    const parent = splitEdge(deepest, text) ?? deepest
    const node = parent.text.length === text.length ? parent : attach(parent, makeNode(text))
    node.items.add(item)
  }

  /** Does nothing if the item was not added under this text. */
  delete(text: string, item: Item): void {
    this.restart()
    const node = descend(this.root, text)
    if (node.text.length === text.length && node.items.delete(item)) prune(node)
  }

  /** Makes the next search begin at the root. */
  restart(): void {
    this.lastVisited = undefined
  }

  /**
   * Visits the items whose text is a prefix of `key`. `isWholeKey` says whether it is the key itself. Except
   * for those, it leaves out the items that the previous search has visited or left out.
   */
  search(key: string, visit: (item: Item, isWholeKey: boolean) => void): void {
    const { lastVisited } = this
    const start = lastVisited === undefined ? this.root : ascend(lastVisited, key)
    for (let node: Node<Item> | undefined = start; node !== undefined; node = childOn(node, key)) {
      this.lastVisited = node
      const isWholeKey = node.text.length === key.length
      const wasVisited = node === start && lastVisited !== undefined
      if (isWholeKey || !wasVisited) for (const item of node.items) visit(item, isWholeKey)
    }
  }
}

const makeNode = <Item>(text: string): Node<Item> => ({
  text,
  parent: undefined,
  children: undefined,
  items: new Set()
})

/** Makes `child` a child of `parent`, in place of one that continues with the same character. Returns it. */
const attach = <Item>(parent: Node<Item>, child: Node<Item>): Node<Item> => {
  parent.children ??= new Map()
  parent.children.set(child.text.charCodeAt(parent.text.length), child)
  child.parent = parent
  return child
}

/** The child whose text is a prefix of `key`, given that the node's own text is one. */
const childOn = <Item>({ children, text }: Node<Item>, key: string): Node<Item> | undefined => {
  const child = children?.get(key.charCodeAt(text.length))
  if (child === undefined) return undefined
  return KeyText.commonLength(child.text, key, text.length) === child.text.length ? child : undefined
}

/** Returns the deepest node whose text is a prefix of `key`. */
const descend = <Item>(root: Node<Item>, key: string): Node<Item> => {
  let node = root
  for (let child = childOn(node, key); child !== undefined; child = childOn(node, key)) node = child
  return node
}

/** Returns the first node on the way from `from` to the root whose text is a prefix of `key`. */
const ascend = <Item>(from: Node<Item>, key: string): Node<Item> => {
  const commonLength = KeyText.commonLength(from.text, key)
  let node = from
  // The root's text is empty, so the loop ends there at the latest.
  while (node.text.length > commonLength) node = node.parent!
  return node
}

/**
 * If `text` follows the edge to a child for only a part of it, inserts and returns a node where it leaves.
 */
const splitEdge = <Item>(parent: Node<Item>, text: string): Node<Item> | undefined => {
  const child = parent.children?.get(text.charCodeAt(parent.text.length))
  if (child === undefined) return undefined
  const commonLength = KeyText.commonLength(child.text, text, parent.text.length)
  const fork = attach(parent, makeNode(text.slice(0, commonLength)))
  attach(fork, child)
  return fork
}

/** Removes a node if no text ends or parts there any more. */
const prune = <Item>({ children, items, parent, text }: Node<Item>): void => {
  if (parent === undefined || items.size > 0 || (children?.size ?? 0) > 1) return
  const onlyChild = children?.values().next().value
  if (onlyChild !== undefined) {
    attach(parent, onlyChild)
    return
  }
  parent.children!.delete(text.charCodeAt(parent.text.length))
  prune(parent)
}
