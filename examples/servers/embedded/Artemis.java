import java.util.Set;
import org.apache.activemq.artemis.api.core.QueueConfiguration;
import org.apache.activemq.artemis.api.core.RoutingType;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.security.CheckType;
import org.apache.activemq.artemis.core.security.Role;
import org.apache.activemq.artemis.core.server.JournalType;
import org.apache.activemq.artemis.core.server.embedded.EmbeddedActiveMQ;
import org.apache.activemq.artemis.core.settings.impl.AddressSettings;
import org.apache.activemq.artemis.spi.core.security.ActiveMQSecurityManager;

/** Arguments: the password, and the ports for STOMP, STOMP over TLS and MQTT. Data goes to the current folder. */
public class Artemis {
    public static void main(String[] args) throws Exception {
        ConfigurationImpl config = new ConfigurationImpl();
        config.setJMXManagementEnabled(false).setJournalType(JournalType.NIO).setMaxDiskUsage(-1);
        String tls = "sslEnabled=true;keyStorePath=server.p12;keyStorePassword=trial";
        config.addAcceptorConfiguration("stomp", "tcp://127.0.0.1:" + args[1] + "?protocols=STOMP");
        config.addAcceptorConfiguration("stomps", "tcp://127.0.0.1:" + args[2] + "?protocols=STOMP;" + tls);
        config.addAcceptorConfiguration("mqtt", "tcp://127.0.0.1:" + args[3] + "?protocols=MQTT");
        config.addAddressSetting("exclusive.#", new AddressSettings().setDefaultMaxConsumers(1));
        config.addQueueConfiguration(
            QueueConfiguration.of("billing").setAddress("prices").setRoutingType(RoutingType.MULTICAST));
        ActiveMQSecurityManager security = new ActiveMQSecurityManager() {
            public boolean validateUser(String user, String password) {
                return "rainband".equals(user) && args[0].equals(password);
            }

            public boolean validateUserAndRole(String user, String password, Set<Role> roles, CheckType check) {
                return validateUser(user, password);
            }
        };
        new EmbeddedActiveMQ().setConfiguration(config).setSecurityManager(security).start();
        System.out.println("started in this folder");
        Thread.currentThread().join();
    }
}
