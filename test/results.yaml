# The last result of each long part. "make test-long" writes this file. Do not edit it.
upgrade:
  commit: 1a1d3b698617a4887c3ac88a996b01af663a4830
  date: "2027-01-04T12:53:36Z"
  lastFailure: "2027-01-04T12:53:36Z"
  result: failed
  seconds: 454
