# The last result of each long part. "make test-long" writes this file. Do not edit it.
capa: {"commit":"0db5b74652e66968fbb009a162a8ceada3b00a13","result":"passed","date":"2027-01-04T15:51:43Z","seconds":478}
conformance-experimental: {"commit":"ceaad8c323eeebc950b3d32f124a7b573b2c0693","result":"passed","date":"2027-01-04T15:36:21Z","seconds":216}
conformance-newest: {"commit":"27703745613dc766c2f524d5247d0168eb1c97f2","result":"passed","date":"2027-01-04T15:38:46Z","seconds":141}
dashboard: {"commit":"ad4dd6c533aadb062c67554388f4582004a23b34","result":"passed","date":"2027-01-04T15:31:33Z","seconds":43}
envoy-upgrade: {"commit":"bfea660d4c5d6bcea74c6413a2b309dbf151854e","result":"passed","date":"2027-01-04T14:52:35Z","seconds":342}
gateway-versions: {"commit":"24e335e0e624743a5c7e7eafc78d2242b6a04d08","result":"passed","date":"2027-01-04T15:29:05Z","seconds":195}
haproxy: {"commit":"7692c9649d6876c5554282e453d298033f4290ec","result":"passed","date":"2027-01-04T15:32:37Z","seconds":62}
integration: {"commit":"3848bd8864cee2c2ea0d9ebdc3e518be24a4287b","result":"passed","date":"2027-01-04T15:29:56Z","seconds":40}
ipv6: {"commit":"a0f7143c8f298cb6d301bd27e9dbcf0fc6e5fa7c","result":"passed","date":"2027-01-04T15:43:40Z","seconds":71}
kine: {"commit":"badb4582908f6ab8defc909f27c1a5d89a2d6598","result":"passed","date":"2027-01-04T15:30:48Z","seconds":51}
neighbors: {"commit":"bfea660d4c5d6bcea74c6413a2b309dbf151854e","result":"passed","date":"2027-01-04T15:24:46Z","seconds":268}
next-version: {"commit":"fafc5fcc8c4af6f3b2c74102cb61c1800bc35a91","result":"passed","date":"2027-01-04T14:12:05Z","seconds":160}
rollback: {"commit":"bfea660d4c5d6bcea74c6413a2b309dbf151854e","result":"passed","date":"2027-01-04T14:46:50Z","seconds":313}
services: {"commit":"bfea660d4c5d6bcea74c6413a2b309dbf151854e","result":"passed","date":"2027-01-04T15:06:54Z","seconds":713}
slow-api: {"commit":"bfea660d4c5d6bcea74c6413a2b309dbf151854e","result":"passed","date":"2027-01-04T15:20:06Z","seconds":786}
tunnel-conformance: {"commit":"32ffcd0bbe51b4f309bc432cf2e0b0b665a3a0d7","result":"passed","date":"2027-01-04T15:42:26Z","seconds":218}
upgrade: {"commit":"1cb38f59ff7ef19b9c33414e12e5e4622494c9e0","result":"passed","date":"2027-01-04T14:26:37Z","seconds":358,"lastFailure":"2027-01-04T13:01:19Z"}
