# The kinds of processes, by their key in values.yaml. A test compares this table with
# exchange/config/process_table.py.
#
# verb      of `exchange`; with dashes it names the StatefulSet
# single    one process has no --id, and its addresses are no lists
# anyServes clients may use any of its pods, so with `spares` there are at least two
# ofHome    it serves all partitions, so only home has it
# sessions  a further partition has it only if one of this list is tied to it
# clientId  the key of its name at the nodes in exchange.toml, and the default
# listener  the table and the prefix of the keys of the certificate that it presents to clients
# keys      the files of the Secret RELEASE-keys that it needs in its data folder
# ports     key: in [addresses]. The probes use the port `http`. open: who may connect, see
#           templates/network-policies.yaml. A `lines` port also takes the next one.
#           spare: the key of that port at the spare
node:
  verb: [node]
  ports:
    - {key: node_raft, name: raft, port: 7001, open: nodes}
    - {key: node_client, name: client, port: 7101, open: exchange}
    - {key: node_http, name: http, port: 7201, open: monitoring}
relay:  # only with [[partitions]]
  verb: [relay]
  anyServes: true
  clientId: {table: cluster, key: relay_id, default: relay}
  ports:
    - {key: relay, name: http, port: 9205, open: monitoring}
fix:
  verb: [gateway, fix]
  sessions: fix_sessions
  clientId: {table: fix, key: gateway_id, default: fix-1}
  listener: {table: fix, prefix: tls_}
  ports:
    - {key: fix, spare: fix_spare, name: fix, port: 9001, open: clients}
    - {key: fix_http, spare: fix_spare_http, name: http, port: 9201, open: monitoring}
ouch:
  verb: [gateway, ouch]
  anyServes: true
  clientId: {table: ouch, key: gateway_id, default: ouch, alwaysNumbered: true}
  listener: {table: ouch, prefix: tls_}
  ports:
    - {key: ouch, name: ouch, port: 9101, open: clients}
    - {key: ouch_http, name: http, port: 9202, open: monitoring}
web:
  verb: [gateway, web]
  ofHome: true
  anyServes: true
  clientId: {table: web, key: gateway_id, default: web, alwaysNumbered: true}
  listener: {table: web, prefix: tls_}
  keys: [web-logins.key, web-factors.key]
  ports:
    - {key: web, name: web, port: 8080, open: clients}
    - {key: web_http, name: http, port: 8091, open: monitoring}
dropCopy:
  verb: [gateway, drop-copy]
  sessions: drop_copy_sessions
  single: true
  clientId: {table: fix, key: drop_copy_id, default: drop-copy}
  listener: {table: fix, prefix: tls_}
  ports:
    - {key: drop_copy, spare: drop_copy_spare, name: fix, port: 9002, open: clients}
    - {key: drop_copy_http, spare: drop_copy_spare_http, name: http, port: 9203, open: monitoring}
marketData:
  verb: [marketdata]
  anyServes: true
  single: true
  clientId: {table: marketdata, key: client_id, default: md-1}
  listener: {table: marketdata, prefix: glimpse_tls_}
  ports:
    - {key: glimpse, name: glimpse, port: 5201, open: clients}
    - {key: itch, name: itch, port: 5301, open: clients}
    - {key: marketdata_http, name: http, port: 8081, open: clients}
    - {key: rerequest, name: rerequest, port: 5101, udp: true, open: clients}
    - {key: marketdata_feed, name: lines, port: 5001, udp: true, open: nodes}
fixMarketData:
  verb: [gateway, market-data]
  anyServes: true
  clientId: {table: fix, key: market_data_id, default: fix-md}
  listener: {table: fix, prefix: tls_}
  ports:
    - {key: fix_market_data, name: fix, port: 9003, open: clients}
    - {key: fix_market_data_http, name: http, port: 9204, open: monitoring}
    - {key: fix_market_data_feed, name: lines, port: 5001, udp: true, open: nodes}
router:
  verb: [gateway, router]
  single: true
  clientId: {table: routing, key: client_id, default: router}
  ports:
    - {key: router_http, name: http, port: 9206, open: monitoring}
postTrade:
  verb: [posttrade]
  single: true
  clientId: {table: posttrade, key: client_id, default: posttrade}
  ports:
    - {key: posttrade, spare: posttrade_spare, name: http, port: 8095, open: monitoring}
    - {key: posttrade_web, spare: posttrade_spare_web, name: records, port: 8096, open: exchange}
operations:
  verb: [operations]
  ofHome: true
  anyServes: true
  clientId: {table: operations, key: client_id, default: operations}
  listener: {table: operations, prefix: tls_}
  keys: [operations-logins.key, operations-factors.key]
  ports:
    - {key: operations, name: http, port: 8090, open: operators}
