package peers;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.UUID;
import quickfix.ApplicationAdapter;
import quickfix.ConfigError;
import quickfix.FieldNotFound;
import quickfix.FileStoreFactory;
import quickfix.Group;
import quickfix.Message;
import quickfix.SLF4JLogFactory;
import quickfix.Session;
import quickfix.SessionID;
import quickfix.SessionSettings;
import quickfix.SocketAcceptor;
import quickfix.UnsupportedMessageType;
import quickfix.fix44.ExecutionReport;
import quickfix.fix44.MarketDataSnapshotFullRefresh;
import quickfix.fix44.MessageFactory;

/**
 * A QuickFIX/J venue for the tests of the router. It offers 40 shares at 100.03, and fills up to 30
 * of every order, also of a repeated one. The arguments are a file of QuickFIX/J settings and a
 * folder. The file "fills" in that folder has a line for each fill. If the file "crash" exists, the
 * process ends after the next fill, before it reports the fill or counts the order's message.
 */
public final class NaiveVenue extends ApplicationAdapter {
    private static final String PRICE = "100.03";
    private final Path fills;
    private final Path crash;

    private NaiveVenue(Path folder) {
        fills = folder.resolve("fills");
        crash = folder.resolve("crash");
    }

    public static void main(String[] arguments) throws ConfigError, InterruptedException {
        SessionSettings settings = new SessionSettings(arguments[0]);
        new SocketAcceptor(
                        new NaiveVenue(Path.of(arguments[1])),
                        new FileStoreFactory(settings),
                        settings,
                        new SLF4JLogFactory(settings),
                        new MessageFactory())
                .start();
        Thread.currentThread().join();
    }

    @Override
    public void fromApp(Message request, SessionID sessionId)
            throws FieldNotFound, UnsupportedMessageType {
        Session session = Session.lookupSession(sessionId);
        try {
            switch (request.getHeader().getString(35)) {
                case "V" -> session.send(prices(request));
                case "D" -> fill(request, session);
                case "H" -> session.send(status(request));
                default -> throw new UnsupportedMessageType();
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static Message prices(Message request) throws FieldNotFound {
        Message prices = new MarketDataSnapshotFullRefresh();
        prices.setString(262, request.getString(262));
        prices.setString(55, request.getGroup(1, 146).getString(55));
        Group offer = new MarketDataSnapshotFullRefresh.NoMDEntries();
        offer.setString(269, "1");
        offer.setString(270, PRICE);
        offer.setString(271, "40");
        prices.addGroup(offer);
        return prices;
    }

    private void fill(Message order, Session session) throws FieldNotFound, IOException {
        int quantity = order.getInt(38);
        int shares = Math.min(quantity, 30);
        Files.writeString(fills, order.getString(11) + " " + shares + "\n", StandardOpenOption.APPEND);
        if (Files.deleteIfExists(crash)) {
            Runtime.getRuntime().halt(9);
        }
        Message filled = report(order, "F", shares < quantity ? "1" : "2", shares);
        filled.setInt(32, shares);
        filled.setString(31, PRICE);
        filled.setInt(151, quantity - shares);
        session.send(filled);
        if (shares < quantity) {
            session.send(report(order, "4", "4", shares));
        }
    }

    private Message status(Message request) throws FieldNotFound, IOException {
        String start = request.getString(11) + " ";
        int shares = 0;
        for (String line : Files.readAllLines(fills)) {
            shares += line.startsWith(start) ? Integer.parseInt(line.substring(start.length())) : 0;
        }
        return report(request, "I", shares > 0 ? "4" : "8", shares);
    }

    private static Message report(Message request, String type, String status, int filled)
            throws FieldNotFound {
        Message report = new ExecutionReport();
        for (int tag : new int[] {11, 54, 55}) {
            report.setString(tag, request.getString(tag));
        }
        report.setString(37, request.getString(11));
        report.setString(17, UUID.randomUUID().toString());
        report.setString(150, type);
        report.setString(39, status);
        report.setInt(151, 0);
        report.setInt(14, filled);
        report.setString(6, filled > 0 ? PRICE : "0");
        return report;
    }
}
