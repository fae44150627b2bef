namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>A node's last slow statements, and the number and the slowest of all those of the last ten minutes. Thread-safe.</summary>
internal sealed class SlowStatements
{
    private const int KeptMax = 100;

    private static readonly TimeSpan s_period = TimeSpan.FromSeconds(10);

    private readonly Queue<SlowExecution> _last = new();
    private readonly List<(DateTimeOffset Start, long Count, SlowExecution Slowest)> _periods = [];

    public static TimeSpan Window { get; } = TimeSpan.FromMinutes(10);

    public void Add(SlowExecution slow)
    {
        lock (_last)
        {
            if (_last.Count == KeptMax)
                _last.Dequeue();
            _last.Enqueue(slow);
            if (_periods is [.., var (start, count, slowest)] && slow.At - start < s_period)
            {
                _periods[^1] = (start, count + 1, slow.Milliseconds > slowest.Milliseconds ? slow : slowest);
                return;
            }

            _periods.RemoveAll(period => slow.At - period.Start > Window);
            _periods.Add((slow.At, 1, slow));
        }
    }

    public MonitorAnswer Read(DateTimeOffset now)
    {
        lock (_last)
        {
            _periods.RemoveAll(period => now - period.Start > Window);
            IEnumerable<SlowExecution> slowest = _periods.Select(static period => period.Slowest)
                .OrderByDescending(static each => each.Milliseconds).Take(1).Where(each => !_last.Contains(each));
            return new MonitorAnswer { Slow = [.. slowest, .. _last], SlowCount = _periods.Sum(static period => period.Count) };
        }
    }
}
