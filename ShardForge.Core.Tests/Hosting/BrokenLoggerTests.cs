using Microsoft.Extensions.Logging;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Hosting;

/// <summary>A logger of the host that throws costs only its lines.</summary>
public sealed class BrokenLoggerTests
{
    [Test]
    public async Task A_node_opens_writes_and_restarts()
    {
        using TempFolder data = new();
        using BrokenLog log = new();
        for (int run = 0; run < 2; run++)
        {
            await using ShardForgeCluster node =
                await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 2, LoggerFactory = log });
            await node.PutAsync($"run {run}", "written");
            Assert.That(await node.GetStringAsync("run 0"), Is.EqualTo("written"));
        }

        Assert.That(log.HasThrown, Is.True);
    }

    private sealed class BrokenLog : ILoggerFactory, ILogger
    {
        public bool HasThrown { get; private set; }

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            HasThrown = true;
            throw new IOException("No space left on device");
        }

        public bool IsEnabled(LogLevel logLevel) => true;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public ILogger CreateLogger(string categoryName) => this;

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public void Dispose()
        {
        }
    }
}
