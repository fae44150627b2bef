using Microsoft.Extensions.Logging;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// Counts the transaction locks in the storage engines whenever a shard starts serving. This shows the locks that a directory was left
/// with, before they are resolved.
/// </summary>
/// <remarks>
/// The factory returns the engines unchanged. It is also the nodes' logger, because a log event tells when a shard starts serving.
/// </remarks>
internal sealed class OpenLockCount(IStorageEngineFactory inner) : IStorageEngineFactory, ILoggerFactory, ILogger
{
    private const int ServesEvent = 5001;
    private readonly Lock _gate = new();
    private readonly List<IStorageEngine> _engines = [];

    /// <summary>The highest number of locks counted at one time.</summary>
    public int Highest { get; private set; }

    public bool UsesFileSystem => inner.UsesFileSystem;

    public string Name => inner.Name;

    public async ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default)
    {
        IStorageEngine engine = await inner.OpenAsync(context, cancellationToken);
        lock (_gate)
            _engines.Add(engine);
        return engine;
    }

    public ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default) =>
        OpenAsync(new StorageEngineContext { Directory = directory }, cancellationToken);

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        if (eventId.Id != ServesEvent)
            return;
        lock (_gate)
            Highest = Math.Max(Highest, _engines.Sum(CountLocks));
    }

    public bool IsEnabled(LogLevel logLevel) => true;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public void Dispose()
    {
    }

    private static int CountLocks(IStorageEngine engine)
    {
        using SpaceCursor locks = new(engine, KeySpace.Lock);
        int count = 0;
        while (locks.MoveNext())
            count++;
        return count;
    }
}
