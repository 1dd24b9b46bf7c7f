# The last result of each long part. "make test-long" writes this file. Do not edit it.
next-version: {"commit":"fafc5fcc8c4af6f3b2c74102cb61c1800bc35a91","result":"passed","date":"2027-01-04T14:12:05Z","seconds":160}
upgrade: {"commit":"1e262e913e17b437417cbe5e582729a44064b01f","result":"passed","date":"2027-01-04T13:09:09Z","seconds":359,"lastFailure":"2027-01-04T13:01:19Z"}
