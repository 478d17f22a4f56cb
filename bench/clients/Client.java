// JDBC with HikariCP and Spring's templates, with their defaults. See programs.mjs.
import com.zaxxer.hikari.HikariDataSource;
import java.net.URI;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

public class Client {
  static class Notes implements AutoCloseable {
    final HikariDataSource pool = new HikariDataSource();
    final JdbcTemplate jdbc = new JdbcTemplate(pool);
    final TransactionTemplate transaction = new TransactionTemplate(new DataSourceTransactionManager(pool));

    Notes(String text) {
      URI url = URI.create(text);
      pool.setJdbcUrl("jdbc:postgresql://%s:%d%s".formatted(url.getHost(), url.getPort(), url.getPath()));
      pool.setUsername(url.getUserInfo().split(":")[0]);
      pool.setPassword(url.getUserInfo().split(":")[1]);
    }

    int count(int id) {
      return jdbc.queryForList("SELECT id FROM notes WHERE id = ?", id).size();
    }

    int add(int id) {
      return jdbc.update("INSERT INTO notes VALUES (?)", id);
    }

    public void close() {
      pool.close();
    }
  }

  public static void main(String[] arguments) {
    String writeUrl = System.getenv("WRITE_URL");
    int found = 0;
    try (Notes writer = writeUrl == null ? null : new Notes(writeUrl); Notes reader = new Notes(System.getenv("READ_URL"))) {
      reader.transaction.setReadOnly(true);
      for (String text : System.getenv("IDS").split(" ")) {
        int id = Integer.parseInt(text);
        if (writer != null && id % 2 == 1) writer.transaction.execute(status -> writer.count(id) + writer.add(id));
        else if (writer != null) writer.add(id);
        found += id % 2 == 1 ? reader.transaction.execute(status -> reader.count(id)) : reader.count(id);
      }
    }
    System.out.println(found);
  }
}
