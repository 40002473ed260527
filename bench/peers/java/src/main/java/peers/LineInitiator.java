package peers;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import quickfix.ApplicationAdapter;
import quickfix.DefaultMessageFactory;
import quickfix.FileLogFactory;
import quickfix.FileStoreFactory;
import quickfix.Message;
import quickfix.Session;
import quickfix.SessionID;
import quickfix.SessionSettings;
import quickfix.SocketInitiator;
import quickfix.field.MsgType;

/**
 * A QuickFIX/J initiator of one session, with the input and the output of
 * tests/interop/fix_quickfix_client.py, but without groups. The argument is a file of settings.
 */
public final class LineInitiator extends ApplicationAdapter {
    private static final Pattern TYPE = Pattern.compile("\"type\": \"(\\w+)\"");
    private static final Pattern FIELD = Pattern.compile("\\[(\\d+), \"([^\"]*)\"\\]");

    public static void main(String[] arguments) throws Exception {
        SessionSettings settings = new SessionSettings(arguments[0]);
        SocketInitiator initiator =
                new SocketInitiator(
                        new LineInitiator(),
                        new FileStoreFactory(settings),
                        settings,
                        new FileLogFactory(settings),
                        new DefaultMessageFactory());
        initiator.start();
        SessionID id = initiator.getSessions().get(0);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            Message message = new Message();
            Matcher type = TYPE.matcher(line);
            type.find();
            message.getHeader().setString(MsgType.FIELD, type.group(1));
            for (Matcher field = FIELD.matcher(line); field.find(); ) {
                message.setString(Integer.parseInt(field.group(1)), field.group(2));
            }
            Session.sendToTarget(message, id); // without a connection it is stored for a resend
        }
        initiator.stop();
    }

    @Override
    public void onLogon(SessionID id) {
        tell("logon", "");
    }

    @Override
    public void onLogout(SessionID id) {
        tell("logout", "");
    }

    @Override
    public void fromAdmin(Message message, SessionID id) {
        tell("admin", message.toString());
    }

    @Override
    public void fromApp(Message message, SessionID id) {
        tell("app", message.toString());
    }

    private static void tell(String event, String message) {
        String text = message.replace("\\", "\\\\").replace("\"", "\\\"").replace("\1", "\\" + "u0001");
        System.out.println("{\"event\": \"" + event + "\", \"message\": \"" + text + "\"}");
    }
}
