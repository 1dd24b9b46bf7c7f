# The last result of each long part. "make test-long" writes this file. Do not edit it.
upgrade:
  commit: 933ea4335850031802aa5098c4a62e024224052c
  date: "2027-01-04T13:01:19Z"
  lastFailure: "2027-01-04T13:01:19Z"
  result: failed
  seconds: 437
