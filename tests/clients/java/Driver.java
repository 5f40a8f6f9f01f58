import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.election.LeaderKey;
import io.etcd.jetcd.election.LeaderResponse;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchResponse;
import java.io.File;
import java.util.Arrays;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import javax.net.ssl.SSLException;

/** Runs the commands of ../README.md with jetcd. */
final class Driver implements Election.Listener {
  private Client client;
  private long lease;
  private ByteSequence lockKey;
  private LeaderKey leaderKey;

  public static void main(String[] arguments) throws InterruptedException, SSLException {
    Driver driver = new Driver();
    for (Scanner lines = new Scanner(System.in, UTF_8); lines.hasNextLine(); ) {
      try {
        System.out.println("ok " + driver.run(lines.nextLine().split(" ")));
      } catch (ExecutionException error) {
        Throwable cause = error;
        while (cause.getCause() != null) {
          cause = cause.getCause();
        }
        System.out.println("error " + cause.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }

  private String run(String[] words)
      throws ExecutionException, InterruptedException, SSLException {
    ByteSequence name = bytes(words.length > 1 ? words[1] : "");
    switch (words[0]) {
      case "connect" -> client = connect(Arrays.copyOfRange(words, 1, words.length));
      case "put" -> client.getKVClient().put(name, bytes(words[2])).get();
      case "get" -> {
        var found = client.getKVClient().get(name).get().getKvs();
        return found.isEmpty() ? "" : found.get(0).getValue().toString(UTF_8);
      }
      case "watch" -> watch(name, Long.parseLong(words[2]));
      case "session" -> {
        lease = client.getLeaseClient().grant(Long.parseLong(words[1])).get().getID();
        client.getLeaseClient().keepAlive(lease, Observers.observer(response -> {}));
      }
      case "attach" -> {
        PutOption option = PutOption.builder().withLeaseId(lease).build();
        client.getKVClient().put(name, ByteSequence.EMPTY, option).get();
      }
      case "lock" -> lockKey = client.getLockClient().lock(name, lease).get().getKey();
      case "unlock" -> client.getLockClient().unlock(lockKey).get();
      case "campaign" -> {
        var campaign = client.getElectionClient().campaign(name, lease, bytes(words[2]));
        leaderKey = campaign.get().getLeader();
      }
      case "resign" -> client.getElectionClient().resign(leaderKey).get();
      case "observe" -> client.getElectionClient().observe(name, this);
      default -> throw new IllegalArgumentException("unknown command " + words[0]);
    }
    return "";
  }

  private static Client connect(String[] endpoints) throws SSLException {
    ClientBuilder builder = Client.builder().endpoints(endpoints);
    if (System.getenv("DRIVER_USER") != null) {
      builder.user(bytes(System.getenv("DRIVER_USER")));
      builder.password(bytes(System.getenv("DRIVER_PASSWORD")));
    }
    if (System.getenv("DRIVER_CA") != null) {
      builder.sslContext(tls -> {
        tls.trustManager(file("DRIVER_CA"));
        tls.keyManager(file("DRIVER_CERTIFICATE"), file("DRIVER_KEY"));
      });
    }
    return builder.build();
  }

  /** The library resumes the watch. */
  private void watch(ByteSequence prefix, long revision) {
    var option = WatchOption.builder().isPrefix(true).withPrevKV(true).withRevision(revision);
    client.getWatchClient().watch(prefix, option.build(), Driver::report, this::onError);
  }

  private static void report(WatchResponse response) {
    for (var event : response.getEvents()) {
      System.out.println("event " + event.getKeyValue().getModRevision());
    }
  }

  @Override
  public void onNext(LeaderResponse response) {
    System.out.println("leader " + response.getKv().getValue().toString(UTF_8));
  }

  @Override
  public void onError(Throwable error) {
    System.err.println(error);
  }

  @Override
  public void onCompleted() {
    System.err.println("the observer has ended");
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  private static File file(String variable) {
    return new File(System.getenv(variable));
  }
}
