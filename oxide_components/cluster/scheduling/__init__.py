"""
Where the pods of a node can go when it restarts or leaves.

| Question                                                   | Module         |
|------------------------------------------------------------|----------------|
| What does a restart or a removal do to the pods?           | `forecast`     |
| Which nodes accept one pod?                                | `destinations` |
| When does a scale-down lack room?                          | `room`         |
| Would a restart move a pod away from its data?             | `separation`   |
| Which of these findings stop a removal before it begins?   | `refusals`     |
| Has the scheduler really placed the pods?                  | `room_watch`   |
| What do the errors and warnings tell users?                | `advice`       |

`storage/local_data` says what keeps a node with data on its own disk.
"""
