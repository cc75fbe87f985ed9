package shop;

import annalsdb.Annals;
import annalsdb.Client;
import annalsdb.IncorrectException;
import java.util.List;
import java.util.Map;
import org.springframework.boot.CommandLineRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/** Writes, reads, subscribes and decodes an error from an executable jar. */
@SpringBootApplication
public class Application {
    record Item(String code) {}

    public static void main(String[] args) {
        SpringApplication.run(Application.class, args).close();
    }

    @Bean
    Client annals() {
        return Annals.connect();
    }

    @Bean
    CommandLineRunner check(Client annals) {
        return _ -> {
            var shop = annals.createDatabase("shop");
            shop.declare(List.of(Annals.attribute("item/code", "string")));
            shop.transact(List.of(Map.of("item/code", "A")));
            String codes = "[:find ?code :where [_ :item/code ?code]]";
            try (var subscription = shop.subscribe(codes)) {
                System.out.print(shop.query(codes).as(Item.class).toList() + " " + subscription.next().rows());
                shop.query("[:find ?code :where [_ :item/cod ?code]]").close();
            } catch (IncorrectException e) {
                System.out.println(" " + e.code());
            }
        };
    }
}
