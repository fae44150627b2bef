using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using Microsoft.Extensions.Logging;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Node;
using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

/// <summary>Collects the log output of a test's nodes, so that it can be printed if the test fails.</summary>
internal sealed class TestLog : ILoggerFactory
{
    private readonly ConcurrentQueue<string> _lines = new();
    private readonly long _started = Stopwatch.GetTimestamp();

    /// <summary>The lines logged at error level so far.</summary>
    public IReadOnlyList<string> Errors => [.. _lines.Where(static line => line.Contains(" Erro ", StringComparison.Ordinal))];

    /// <summary>Returns whether any logged line contains the text.</summary>
    public bool Has(string text) => _lines.Any(line => line.Contains(text, StringComparison.Ordinal));

    public List<string> With(string text) => [.. _lines.Where(line => line.Contains(text, StringComparison.Ordinal))];

    public void Write(string line) =>
        _lines.Enqueue(string.Create(CultureInfo.InvariantCulture, $"{Stopwatch.GetElapsedTime(_started).TotalMilliseconds,8:0} {line}"));

    /// <summary>Logs the state of every replica, which shows which one is stuck and why.</summary>
    public void WriteState(ShardForgeTestCluster cluster)
    {
        for (int node = 0; node < cluster.Count; node++)
        {
            NodeRuntime asked;
            ClusterState known;
            try
            {
                asked = cluster[node].Node;
                known = asked.ClusterState;
            }
            catch (Exception error) when (error is InvalidOperationException or ShardUnavailableException)
            {
                continue;       // it is down, or no member yet
            }

            IEnumerable<string> steps = known.Shards.Select(static shard => shard.Shard).Prepend(ShardId.Metadata)
                .Where(shard => known.FindGroup(shard)!.Change is not null).Select(
                    shard => $"shard {shard}: {known.FindGroup(shard)!.Change}");
            Write($"---- node {node} knows version {known.Version}; under way: {string.Join("; ", steps)}");
            foreach (ShardId shard in asked.Replicas.Select(static replica => replica.Shard).Prepend(ShardId.Metadata).Order())
            {
                if (asked.FindGroup(shard) is not { } group)
                    continue;
                RaftStatus status = group.Status;
                Write($"---- node {node}, shard {shard}, replica {group.LocalReplica}: {status.Role} in term {status.Term}, leader "
                    + $"{status.Leader}, committed {group.CommitIndex}, applied {group.AppliedIndex}, "
                    + $"members {string.Join(' ', status.Members.Select(static member => member.Replica))}"
                    + $"{(status.Fault is null ? "" : $", {status.Fault.Message}")}");
            }
        }
    }

    public void Print()
    {
        foreach (string line in _lines)
            TestContext.Out.WriteLine(line);
    }

    public ILogger CreateLogger(string categoryName) => new Logger(this, categoryName);

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public void Dispose()
    {
    }

    private sealed class Logger(TestLog log, string category) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Debug;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (IsEnabled(logLevel))
                log.Write(
                    $"{logLevel.ToString()[..4]} {category.Replace("ShardForge.", "", StringComparison.Ordinal)} {eventId.Id}: "
                    + $"{formatter(state, exception)}{(exception is null ? "" : $" <- {exception.GetType().Name}: {exception.Message}")}");
        }
    }
}
