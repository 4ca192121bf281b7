import { MachineAtoms } from "@effect-raft/web"
import { contract } from "./contract.ts"

export const chat = MachineAtoms.make(contract, {
  urls: ["/chat"],
  // Leave this out if your login is a cookie.
  token: () => localStorage.getItem("token")
})

export const messages = chat.list("Messages", { cursor: ({ id }) => id, pageSize: 30 })

// A draft is a message that the server has not confirmed yet. Its id is negative, unlike any real id.
let lastDraftId = 0

export const sendMessage = chat.command("Send", ({ channel, text }, update) => {
  lastDraftId -= 1
  const draft = { id: lastDraftId, channel, author: "you", text }
  update("Messages", { channel }, (rows) => [draft, ...rows])
})

export const deleteMessage = chat.command("Delete", ({ channel, id }, update) =>
  update("Messages", { channel }, (rows) => rows.filter((message) => message.id !== id))
)
