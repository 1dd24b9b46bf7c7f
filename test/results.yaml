# The last result of each long part. "make test-long" writes this file. Do not edit it.
