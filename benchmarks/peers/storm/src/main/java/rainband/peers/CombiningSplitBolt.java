package rainband.peers;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.storm.Config;
import org.apache.storm.task.OutputCollector;
import org.apache.storm.task.TopologyContext;
import org.apache.storm.topology.OutputFieldsDeclarer;
import org.apache.storm.topology.base.BaseRichBolt;
import org.apache.storm.tuple.Fields;
import org.apache.storm.tuple.Tuple;
import org.apache.storm.tuple.Values;
import org.apache.storm.utils.TupleUtils;

/**
 * Counts the words of many lines, and sends each counting task one map, anchored to all of the lines. A tuple for
 * each word would need all these anchors too, which costs Storm more than combining saves.
 */
final class CombiningSplitBolt extends BaseRichBolt {
  private static final int LINES = 2000;
  private transient OutputCollector collector;
  private transient List<Integer> tasks;
  private transient List<Map<String, long[]>> counts;
  private transient List<Tuple> lines;

  @Override
  public void prepare(Map<String, Object> conf, TopologyContext context, OutputCollector out) {
    collector = out;
    tasks = context.getComponentTasks("count");
    begin();
  }

  private void begin() {
    lines = new ArrayList<>();
    counts = new ArrayList<>();
    tasks.forEach(task -> counts.add(new HashMap<>()));
  }

  private void add(String word) {
    counts.get(Math.floorMod(word.hashCode(), tasks.size())).computeIfAbsent(word, key -> new long[1])[0]++;
  }

  @Override
  public void execute(Tuple tuple) {
    if (!TupleUtils.isTick(tuple)) {
      Words.each(tuple.getString(0), this::add);
      lines.add(tuple);
      if (lines.size() < LINES) {
        return;
      }
    }
    for (int index = 0; index < tasks.size(); index++) {
      collector.emitDirect(tasks.get(index), lines, new Values(counts.get(index)));
    }
    lines.forEach(collector::ack);
    begin();
  }

  @Override
  public Map<String, Object> getComponentConfiguration() {
    return Map.of(Config.TOPOLOGY_TICK_TUPLE_FREQ_SECS, 1);
  }

  @Override
  public void declareOutputFields(OutputFieldsDeclarer declarer) {
    declarer.declare(true, new Fields("counts"));
  }
}
