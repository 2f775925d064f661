import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.cloud.zookeeper.serviceregistry.ServiceInstanceRegistration;
import org.springframework.cloud.zookeeper.serviceregistry.ZookeeperServiceRegistry;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

/** Registers itself, and more instances of its service on request. Tells the ports of all instances that it finds. */
@RestController
@SpringBootConfiguration(proxyBeanMethods = false)
@EnableAutoConfiguration
public class SpringNode {
    private final DiscoveryClient discovery;
    private final ZookeeperServiceRegistry registry;
    private final Map<Integer, ServiceInstanceRegistration> registrations = new ConcurrentHashMap<>();

    SpringNode(DiscoveryClient discovery, ZookeeperServiceRegistry registry) {
        this.discovery = discovery;
        this.registry = registry;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(SpringNode.class, arguments);
    }

    @GetMapping("/ports")
    int[] ports() {
        return discovery.getInstances("orders").stream().mapToInt(instance -> instance.getPort()).toArray();
    }

    @PostMapping("/register/{port}")
    void register(@PathVariable("port") int port) {
        registry.register(registrations.computeIfAbsent(port, missing -> ServiceInstanceRegistration.builder()
                .defaultUriSpec().name("orders").address("127.0.0.1").port(port).build()));
    }

    @PostMapping("/deregister/{port}")
    void deregister(@PathVariable("port") int port) {
        ServiceInstanceRegistration registration = registrations.get(port);
        if (registration != null) {
            registry.deregister(registration);
            registrations.remove(port);
        }
    }
}
