using System.Buffers.Binary;
using System.Collections.Concurrent;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// Runs atomic additions and appends, which the library retries after a lost response, and checks that each is applied once.
/// </summary>
internal sealed class CounterWorkload : IWorkload
{
    private const int Counters = 3;
    private readonly WrittenValues _appended = new();
    private readonly ConcurrentDictionary<(int Counter, long Sum), string> _told = new();
    private readonly int[] _done = new int[Counters], _unknown = new int[Counters];
    private readonly long[] _last = new long[Counters];
    private string _log = "";

    public string Prefix => "count";

    public string Describe() => $"{_done.Sum()} additions";

    public Task PrepareAsync(ShardForgeCluster node) => Task.CompletedTask;

    public async Task CallAsync(ClientCall call)
    {
        if (call.Random.Next(4) == 0)
        {
            _appended.Add(
                call.Name, await call.AttemptAsync(async () => await call.Node.AppendAsync(Bytes("count-log"), Bytes($"{call.Name};"))));
            return;
        }

        int counter = call.Random.Next(Counters);
        long sum = 0;
        Outcome outcome = await call.AttemptAsync(async () => sum = await call.Node.AddAsync(KeyOf(counter), 1));
        if (outcome != Outcome.NotDone)
            Interlocked.Increment(ref (outcome == Outcome.Done ? ref _done[counter] : ref _unknown[counter]));
        // The sum is zero if the outcome was resolved later, because resolving does not return the sum.
        if (sum > 0)
            Assert.That(
                _told.TryAdd((counter, sum), call.Name),
                $"{call.Name} and {_told[(counter, sum)]} were both told that counter {counter} is {sum} now");
    }

    public async Task CheckAsync(ShardForgeCluster node)
    {
        for (int i = 0; i < Counters; i++)
        {
            byte[]? value = await node.GetAsync(KeyOf(i));
            Assert.That(
                value is null ? 0 : BinaryPrimitives.ReadInt64LittleEndian(value), Is.InRange(_done[i], _done[i] + _unknown[i]),
                $"counter {i}");
        }
    }

    public void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes)
    {
        foreach ((string key, byte[]? value) in changes)
        {
            if (key == "count-log")
            {
                string log = Text(value)!;
                Assert.That(log, Does.StartWith(_log));
                _appended.OnCommitted("", log[_log.Length..^1]);
                _log = log;
                continue;
            }

            int counter = key[^1] - '0';
            Assert.That(BinaryPrimitives.ReadInt64LittleEndian(value), Is.EqualTo(++_last[counter]), $"counter {counter} in the feed");
        }
    }

    public void CheckFeed() => _appended.Check(static _ => [""]);

    private static byte[] KeyOf(int number) => Bytes($"counter{number}");
}
