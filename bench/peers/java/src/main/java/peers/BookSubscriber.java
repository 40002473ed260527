package peers;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigDecimal;
import java.util.Map;
import java.util.TreeMap;
import quickfix.ApplicationAdapter;
import quickfix.DefaultMessageFactory;
import quickfix.FieldNotFound;
import quickfix.FileLogFactory;
import quickfix.Group;
import quickfix.MemoryStoreFactory;
import quickfix.Message;
import quickfix.Session;
import quickfix.SessionID;
import quickfix.SessionSettings;
import quickfix.SocketInitiator;
import quickfix.field.MDEntryPx;
import quickfix.field.MDEntrySize;
import quickfix.field.MDEntryType;
import quickfix.field.MDReqID;
import quickfix.field.MDUpdateAction;
import quickfix.field.MDUpdateType;
import quickfix.field.MarketDepth;
import quickfix.field.MsgType;
import quickfix.field.NoMDEntries;
import quickfix.field.NoMDEntryTypes;
import quickfix.field.NoRelatedSym;
import quickfix.field.NumberOfOrders;
import quickfix.field.SecurityReqID;
import quickfix.field.SecurityRequestType;
import quickfix.field.SecurityStatusReqID;
import quickfix.field.SubscriptionRequestType;
import quickfix.field.Symbol;

/**
 * A QuickFIX/J initiator whose sessions build books from full and incremental refreshes. The
 * argument is a file of QuickFIX/J settings. For each line of its input it prints what it knows, and
 * then "end". It logs out at the end of its input.
 *
 * <pre>
 * level MD1 3 AAPL 0 99.99 100 2     session, depth, symbol, side, price, shares, orders
 * count MD1 3 AAPL shares 300        shares traded
 * count MD1 X 57                     messages of a type
 * count misfits 1                    entries that did not fit the book
 * </pre>
 */
public final class BookSubscriber extends ApplicationAdapter {
    private static final int[] DEPTHS = {0, 3};

    /** "session depth symbol side" -> price -> "shares orders". */
    private final Map<String, Map<BigDecimal, String>> sides = new TreeMap<>();

    private final Map<String, Long> counts = new TreeMap<>();

    public static void main(String[] arguments) throws Exception {
        SessionSettings settings = new SessionSettings(arguments[0]);
        BookSubscriber subscriber = new BookSubscriber();
        SocketInitiator initiator =
                new SocketInitiator(
                        subscriber,
                        new MemoryStoreFactory(),
                        settings,
                        new FileLogFactory(settings),
                        new DefaultMessageFactory());
        initiator.start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            subscriber.print();
        }
        initiator.stop();
    }

    @Override
    public void onLogon(SessionID id) {
        Session session = Session.lookupSession(id);
        boolean is42 = id.getBeginString().equals("FIX.4.2");
        for (int depth : DEPTHS) {
            Message request = subscription(MsgType.MARKET_DATA_REQUEST, MDReqID.FIELD, "" + depth);
            request.setInt(MarketDepth.FIELD, depth);
            request.setInt(MDUpdateType.FIELD, MDUpdateType.INCREMENTAL_REFRESH);
            for (char type : (is42 ? "01245789" : "01245789AB").toCharArray()) {
                request.addGroup(group(NoMDEntryTypes.FIELD, MDEntryType.FIELD, "" + type));
            }
            request.addGroup(group(NoRelatedSym.FIELD, Symbol.FIELD, "*"));
            session.send(request);
        }
        Message status = subscription("e", SecurityStatusReqID.FIELD, "status");
        status.setString(Symbol.FIELD, "*");
        session.send(status);
        Message definitions = subscription("c", SecurityReqID.FIELD, "definitions");
        definitions.removeField(SubscriptionRequestType.FIELD);
        definitions.setInt(SecurityRequestType.FIELD, 3);
        session.send(definitions);
        if (!is42) {
            Message list = subscription("x", SecurityReqID.FIELD, "list");
            list.setInt(559, 4); // SecurityListRequestType: all
            session.send(list);
        }
    }

    private static Message subscription(String type, int idTag, String name) {
        Message request = new Message();
        request.getHeader().setString(MsgType.FIELD, type);
        request.setString(idTag, name);
        request.setChar(SubscriptionRequestType.FIELD, '1');
        return request;
    }

    private static Group group(int countTag, int tag, String value) {
        Group group = new Group(countTag, tag);
        group.setString(tag, value);
        return group;
    }

    @Override
    public synchronized void fromApp(Message message, SessionID id) throws FieldNotFound {
        String type = message.getHeader().getString(MsgType.FIELD);
        count(id.getSenderCompID() + " " + type, 1);
        boolean isFull = type.equals("W");
        if (!isFull && !type.equals("X")) {
            return;
        }
        String request = id.getSenderCompID() + " " + message.getString(MDReqID.FIELD) + " ";
        if (isFull) {
            for (String side : new String[] {" 0", " 1"}) {
                sides.put(request + message.getString(Symbol.FIELD) + side, new TreeMap<>());
            }
        }
        for (Group entry : message.getGroups(NoMDEntries.FIELD)) {
            String book = request + (isFull ? message : entry).getString(Symbol.FIELD);
            take(book, entry, isFull ? MDUpdateAction.NEW : entry.getChar(MDUpdateAction.FIELD));
        }
    }

    private void take(String book, Group entry, char action) throws FieldNotFound {
        char type = entry.getChar(MDEntryType.FIELD);
        if (type == MDEntryType.TRADE && entry.isSetField(MDEntrySize.FIELD)) {
            count(book + " shares", entry.getDecimal(MDEntrySize.FIELD).longValueExact());
        } else if (type == MDEntryType.BID || type == MDEntryType.OFFER) {
            Map<BigDecimal, String> side = sides.get(book + " " + type);
            BigDecimal price = entry.getDecimal(MDEntryPx.FIELD);
            if ((side.remove(price) == null) != (action == MDUpdateAction.NEW)) {
                count("misfits", 1);
            }
            if (action != MDUpdateAction.DELETE) {
                int orders = entry.getInt(NumberOfOrders.FIELD);
                side.put(price, entry.getDecimal(MDEntrySize.FIELD) + " " + orders);
            }
        }
    }

    private void count(String name, long more) {
        counts.merge(name, more, Long::sum);
    }

    private synchronized void print() {
        for (var side : sides.entrySet()) {
            for (var level : side.getValue().entrySet()) {
                String price = level.getKey().toPlainString();
                System.out.println("level " + side.getKey() + " " + price + " " + level.getValue());
            }
        }
        counts.forEach((name, count) -> System.out.println("count " + name + " " + count));
        System.out.println("end");
    }
}
