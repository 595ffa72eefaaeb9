import java.util.List;
import org.apache.activemq.broker.BrokerPlugin;
import org.apache.activemq.broker.BrokerService;
import org.apache.activemq.broker.region.policy.PolicyEntry;
import org.apache.activemq.broker.region.policy.PolicyMap;
import org.apache.activemq.command.ActiveMQQueue;
import org.apache.activemq.security.AuthenticationUser;
import org.apache.activemq.security.SimpleAuthenticationPlugin;

/** Arguments: the password, and the ports for STOMP, STOMP over TLS and MQTT. Data goes to the current folder. */
public class Classic {
    public static void main(String[] args) throws Exception {
        AuthenticationUser user = new AuthenticationUser("rainband", args[0], "users");
        BrokerService broker = new BrokerService();
        broker.setUseJmx(false);
        broker.setPlugins(new BrokerPlugin[] {new SimpleAuthenticationPlugin(List.of(user))});
        broker.addConnector("stomp://127.0.0.1:" + args[1] + "?wireFormat.maxFrameSize=1000000");
        broker.addConnector("stomp+ssl://127.0.0.1:" + args[2]);
        broker.addConnector("mqtt://127.0.0.1:" + args[3]);
        PolicyEntry exclusive = new PolicyEntry();
        exclusive.setAllConsumersExclusiveByDefault(true);
        PolicyMap policies = new PolicyMap();
        policies.put(new ActiveMQQueue("exclusive.>"), exclusive);
        broker.setDestinationPolicy(policies);
        broker.start();
        System.out.println("started in this folder");
        Thread.currentThread().join();
    }
}
