import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import org.tikv.cdc.CDCClient;
import org.tikv.cdc.CDCConfig;
import org.tikv.common.BytePairWrapper;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.common.util.RangeSplitter;
import org.tikv.kvproto.Cdcpb.Event.LogType;
import org.tikv.kvproto.Cdcpb.Event.Row;
import org.tikv.kvproto.Coprocessor.KeyRange;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.KVClient;
import org.tikv.txn.TwoPhaseCommitter;

/** Moves money between accounts, follows them with CDCClient, and compares that copy with the store at each resolved timestamp. */
public final class FollowBank {
  private static final int ACCOUNTS = 10;
  private static final ByteString FIRST = ByteString.copyFromUtf8("account");
  private static final ByteString END = ByteString.copyFromUtf8("accounu");

  /**
   * CDCClient silently drops the events that do not fit in its buffer, which holds 50,000 by default. The size must exceed the
   * largest backlog, including the changes that a new client receives when it catches up.
   */
  private static final int EVENT_BUFFER_SIZE = 1_000_000;

  /** The versions of each account. */
  private final Map<String, TreeMap<Long, Long>> copy = new TreeMap<>();

  private final String addresses;
  private final long until;
  private long resolved;
  private int compared;

  private FollowBank(String addresses, long seconds) {
    this.addresses = addresses;
    until = System.currentTimeMillis() + seconds * 1000;
  }

  /** The arguments are the addresses of the stores, and the seconds to run. */
  public static void main(String[] arguments) {
    FollowBank bank = new FollowBank(arguments[0], Long.parseLong(arguments[1]));
    try {
      bank.run();
      System.exit(0);
    } catch (Exception | AssertionError error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  private void run() throws InterruptedException {
    resolved = connect().getTimestamp().getVersion();
    new Thread(this::transfer).start();
    int attempts = 0;
    while (resolved >> 18 < until) {
      check(System.currentTimeMillis() < until + 150_000, "the feed stays at " + resolved);
      try {
        attempts++;
        follow();
      } catch (RuntimeException error) {
        System.out.println("CDCClient has failed, and a new one goes on: " + error);
        Thread.sleep(1_000);
      }
    }
    int versions = copy.values().stream().mapToInt(Map::size).sum();
    long newest = copy.values().stream().mapToLong(TreeMap::lastKey).max().orElse(0);
    check(versions > 50 && newest >> 18 > until - 5_000, "the transfers have stopped early");
    System.out.printf("%d changes, equal to the store at %d resolved timestamps, in %d attempts%n", versions, compared, attempts);
  }

  private TiSession connect() {
    return TiSession.create(TiConfiguration.createDefault(addresses));
  }

  private static void check(boolean holds, String otherwise) {
    if (!holds) {
      throw new AssertionError(otherwise);
    }
  }

  private static long number(ByteString value) {
    return value.isEmpty() ? 0 : Long.parseLong(value.toStringUtf8());
  }

  private static byte[] bytes(Object text) {
    return text.toString().getBytes(StandardCharsets.UTF_8);
  }

  /** The second key of each transfer stays locked, until the stores or a reader finish it. */
  private void transfer() {
    TiSession session = connect();
    Random random = new Random(1);
    while (System.currentTimeMillis() < until) {
      int from = random.nextInt(ACCOUNTS);
      byte[] primary = bytes("account" + from);
      byte[] secondary = bytes("account" + (from + 1 + random.nextInt(ACCOUNTS - 1)) % ACCOUNTS);
      try (KVClient reader = session.createKVClient()) {
        long start = session.getTimestamp().getVersion();
        long less = number(reader.get(ByteString.copyFrom(primary), start)) - 1;
        long more = number(reader.get(ByteString.copyFrom(secondary), start)) + 1;
        try (TwoPhaseCommitter writer = new TwoPhaseCommitter(session, start, 2_000)) {
          writer.prewritePrimaryKey(ConcreteBackOffer.newCustomBackOff(5_000), primary, bytes(less));
          writer.prewriteSecondaryKeys(primary, List.of(new BytePairWrapper(secondary, bytes(more))).iterator(), 5_000);
          writer.commitPrimaryKey(ConcreteBackOffer.newCustomBackOff(5_000), primary, session.getTimestamp().getVersion());
        }
      } catch (Exception error) {
        System.out.println("a transfer has failed: " + error);
      }
    }
  }

  /** Ends when the feed has been silent for some seconds, or has reached the end. */
  private void follow() throws InterruptedException {
    List<CDCClient> clients = startClients();
    KVClient store = connect().createKVClient();
    long heard = System.currentTimeMillis();
    while (resolved >> 18 < until && System.currentTimeMillis() < heard + 10_000) {
      long reached = Long.MAX_VALUE;
      for (CDCClient client : clients) {
        copyRows(client);
        reached = Math.min(reached, client.getMinResolvedTs());
      }
      if (reached > resolved) {
        compare(store, reached);
        resolved = reached;
        heard = System.currentTimeMillis();
      }
    }
  }

  /**
   * Starts one client for each region. A client with several regions can skip changes: it reconnects a failed region at the lowest
   * resolved timestamp of the other regions. With a single region it throws instead.
   */
  private List<CDCClient> startClients() {
    TiSession session = connect();
    KeyRange accounts = KeyRange.newBuilder().setStart(FIRST).setEnd(END).build();
    RangeSplitter splitter = RangeSplitter.newSplitter(session.getRegionManager());
    CDCConfig config = new CDCConfig();
    config.setEventBufferSize(EVENT_BUFFER_SIZE);
    List<CDCClient> clients = new ArrayList<>();
    for (RangeSplitter.RegionTask region : splitter.splitRangeByRegion(List.of(accounts))) {
      CDCClient client = new CDCClient(session, region.getRanges().get(0), config);
      client.start(resolved);
      clients.add(client);
    }
    return clients;
  }

  /** Copies rows until the client reaches a resolved timestamp or has nothing more. */
  private void copyRows(CDCClient client) throws InterruptedException {
    for (Row row = client.get(); row != null; row = client.get()) {
      if (row.getType() == LogType.COMMITTED) {
        copy.computeIfAbsent(row.getKey().toStringUtf8(), key -> new TreeMap<>()).put(row.getCommitTs(), number(row.getValue()));
      }
    }
  }

  private void compare(KVClient store, long at) {
    Map<String, Long> copied = new TreeMap<>();
    Map<String, Long> stored = new TreeMap<>();
    copy.forEach((key, versions) -> versions.headMap(at, true).values().forEach(value -> copied.put(key, value)));
    // A scan of this client skips the keys that a split has just taken from its region.
    for (int account = 0; account < ACCOUNTS; account++) {
      ByteString value = store.get(ByteString.copyFromUtf8("account" + account), at);
      if (!value.isEmpty()) {
        stored.put("account" + account, number(value));
      }
    }
    long total = copied.values().stream().mapToLong(Long::longValue).sum();
    check(total == 0 && copied.equals(stored), "at " + at + ", the copy has " + copied + ", and the store " + stored);
    compared++;
  }
}
