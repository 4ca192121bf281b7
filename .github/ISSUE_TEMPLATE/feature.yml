name: Feature or question
description: Something that you cannot do, or cannot find in the documentation.
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to do?
    validations:
      required: true
  - type: textarea
    id: tried
    attributes:
      label: What have you tried, and what would help?
      description: If etcd or another system does it well, say how.
