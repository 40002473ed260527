package peers;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import quickfix.ApplicationAdapter;
import quickfix.DataDictionary;
import quickfix.DataDictionaryProvider;
import quickfix.DefaultSessionFactory;
import quickfix.InvalidMessage;
import quickfix.MemoryStoreFactory;
import quickfix.Message;
import quickfix.MessageSessionUtils;
import quickfix.MessageUtils;
import quickfix.SLF4JLogFactory;
import quickfix.Session;
import quickfix.SessionID;
import quickfix.SessionSettings;
import quickfix.ValidationSettings;
import quickfix.field.ApplVerID;

/**
 * Parses and validates messages as a QuickFIX/J session does. Each line of the input has a file of
 * settings, a blank, and a message in hexadecimal. Each line of the output is "ok" or a complaint.
 */
public final class DictionaryJudge {
    public static void main(String[] arguments) throws Exception {
        // Only this method takes the two dictionaries of FIXT.1.1. Session calls it, too.
        Method validate =
                DataDictionary.class.getDeclaredMethod(
                        "validate",
                        Message.class,
                        DataDictionary.class,
                        DataDictionary.class,
                        ValidationSettings.class);
        validate.setAccessible(true);
        Map<String, Session> sessions = new HashMap<>();
        for (String line; (line = IO.readln()) != null; ) {
            String[] words = line.split(" ");
            if (!sessions.containsKey(words[0])) {
                sessions.put(words[0], sessionOf(new SessionSettings(words[0])));
            }
            String text = new String(HexFormat.of().parseHex(words[1]), ISO_8859_1);
            IO.println(verdict(validate, sessions.get(words[0]), text).replace('\n', ' '));
        }
        System.exit(0);
    }

    private static Session sessionOf(SessionSettings settings) throws Exception {
        return new DefaultSessionFactory(
                        new ApplicationAdapter(),
                        new MemoryStoreFactory(),
                        new SLF4JLogFactory(settings))
                .create(settings.sectionIterator().next(), settings);
    }

    private static String verdict(Method validate, Session session, String text) throws Exception {
        SessionID id = session.getSessionID();
        DataDictionaryProvider provider = session.getDataDictionaryProvider();
        DataDictionary transport = provider.getSessionDataDictionary(id.getBeginString());
        ApplVerID version =
                id.isFIXT()
                        ? session.getSenderDefaultApplicationVersionID()
                        : MessageUtils.toApplVerID(id.getBeginString());
        session.setTargetDefaultApplicationVersionID(version); // as the exchange's Logon does
        try {
            Message message = MessageSessionUtils.parse(session, text);
            DataDictionary body =
                    message.isAdmin() ? transport : provider.getApplicationDataDictionary(version);
            validate.invoke(null, message, transport, body, session.getValidationSettings());
            return "ok";
        } catch (InvalidMessage garbled) {
            return garbled.toString();
        } catch (InvocationTargetException invalid) {
            return invalid.getCause().toString();
        }
    }
}
