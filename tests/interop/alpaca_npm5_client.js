// The script of test_alpaca_clients.py for version 5 of Alpaca's npm package.
const { setTimeout: sleep } = require("node:timers/promises");
const { Alpaca } = require("alpaca-5");

const [address, keyId, secret] = process.argv.slice(2);
const sockets = address.replace("http", "ws");
const { trading, marketData } = new Alpaca({
  keyId,
  secret,
  fetchApi: (url, init) => fetch(address + url.slice(new URL(url).origin.length), init),
});
const symbol = "AAPL";

async function volumeOfBars() {
  const { bars } = await marketData.stocks.stockBarSingle({ symbol, timeframe: "30Min" });
  return bars.reduce((sum, bar) => sum + bar.v, 0);
}

async function main() {
  const updates = [];
  const stream = trading.stream({ url: `${sockets}/stream` });
  stream.onTradeUpdate((update) => updates.push(update));
  stream.subscribeTradeUpdates();
  stream.connect();
  await stream.whenAuthenticated();
  const quote = await new Promise((resolve) => {
    const data = marketData.stockStream({ url: `${sockets}/v2/iex` });
    data.onQuote(resolve);
    data.onConnect(() => data.subscribeForQuotes([symbol]));
    data.connect();
  });
  const { cash } = await trading.account.getAccount();

  const wanted = { symbol, qty: 10, side: "buy", limitPrice: 99 };
  const order = await trading.orders.limit(wanted);
  await trading.orders.patchOrderByOrderId({
    orderId: order.id,
    patchOrderRequest: { limitPrice: "100.02" },
  });
  while (updates.length < 4 || !(await volumeOfBars())) await sleep(50);
  const { positions, watchlists } = trading;
  const held = () => positions.getOpenPosition({ symbolOrAssetId: symbol });
  while ((await held()).currentPrice !== "100.02") await sleep(50);
  const position = await held();
  const [activity] = await trading.accountActivities.getAccountActivities({});
  const { id } = await watchlists.postWatchlist({
    createWatchlistRequest: { name: "mine", symbols: [symbol] },
  });
  const watchlist = await watchlists.addAssetToWatchlist({
    watchlistId: id,
    addAssetToWatchlistRequest: { symbol: "MSFT" },
  });
  const { stocks } = marketData;
  const read = {
    cash,
    streamed_bid: quote.bidPrice,
    updates: updates.map((each) => each.event),
    position_after_fill: Number(updates[3].positionQty),
    position: [position.qty, position.lastdayPrice, position.unrealizedIntradayPl],
    activity: [activity.qty, activity.orderStatus],
    closed: (await trading.orders.getAllOrders({ status: "closed" })).map((each) => each.status),
    latest: {
      trade: (await stocks.stockLatestTradeSingle({ symbol })).trade.p,
      bid: (await stocks.stockLatestQuoteSingle({ symbol })).quote.bp,
      bar: (await stocks.stockLatestBarSingle({ symbol })).bar.c,
      snapshot: (await stocks.stockSnapshotSingle({ symbol })).dailyBar.c,
    },
    volume_of_bars: await volumeOfBars(),
    watchlist: watchlist.assets.map((each) => each.symbol),
    is_open: (await trading.clock.legacyClock()).isOpen,
    refusal: await trading.orders
      .oto({ ...wanted, stopLoss: { stopPrice: 90.001 } })
      .catch((error) => error.status),
    closed_part: (await positions.deleteOpenPosition({ symbolOrAssetId: symbol, percentage: 20 }))
      .filledQty,
  };
  await positions.deleteAllOpenPositions({ cancelOrders: true });
  const left = await positions.getAllOpenPositions();
  console.log(JSON.stringify({ ...read, positions_at_the_end: left.length }));
}

main().then(() => process.exit(0));
