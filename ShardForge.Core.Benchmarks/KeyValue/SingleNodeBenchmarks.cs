using BenchmarkDotNet.Attributes;

namespace ShardForge.Benchmarks.KeyValue;

/// <summary>Measures single calls of the public API on one node. Writes wait for an fsync, so the disk dominates their time.</summary>
/// <remarks>The baseline is the get, which needs neither a consensus round nor an fsync.</remarks>
[MemoryDiagnoser]
public class SingleNodeBenchmarks
{
    private const int KeyCount = 10_000, ValueBytes = 256, CallerCount = 16;
    private readonly byte[][] _keys = [.. Enumerable.Range(0, KeyCount).Select(
        static number => System.Text.Encoding.UTF8.GetBytes($"key/{number:D8}"))];
    private readonly byte[] _value = new byte[ValueBytes];
    private readonly Task[] _callers = new Task[CallerCount];
    private ShardForgeCluster _db = null!;
    private string _directory = "";
    private int _next;

    /// <summary>Opens the node and fills it.</summary>
    [GlobalSetup]
    public async Task OpenAsync()
    {
        _directory = Directory.CreateTempSubdirectory("shardforge-bench-").FullName;
        new Random(1).NextBytes(_value);
        _db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = _directory });
        await Parallel.ForEachAsync(
            _keys, async (key, cancellationToken) => await _db.PutAsync(key, _value, cancellationToken: cancellationToken));
    }

    /// <summary>Closes the node and deletes its files.</summary>
    [GlobalCleanup]
    public async Task CloseAsync()
    {
        await _db.DisposeAsync();
        Directory.Delete(_directory, recursive: true);
    }

    /// <summary>One caller reads.</summary>
    [Benchmark(Baseline = true)]
    public async Task<byte[]?> Get() => await _db.GetAsync(NextKey());

    /// <summary>One caller writes, so each write waits for its own fsync.</summary>
    [Benchmark]
    public async Task Put_flushed_1_caller() => await _db.PutAsync(NextKey(), _value);

    /// <summary>Sixteen callers write concurrently and share fsyncs (group commit). The reported time is per write.</summary>
    [Benchmark(OperationsPerInvoke = CallerCount)]
    public async Task Put_flushed_16_callers()
    {
        for (int caller = 0; caller < CallerCount; caller++)
            _callers[caller] = _db.PutAsync(NextKey(), _value).AsTask();
        await Task.WhenAll(_callers);
    }

    private byte[] NextKey() => _keys[_next = (_next + 7_919) % KeyCount];
}
