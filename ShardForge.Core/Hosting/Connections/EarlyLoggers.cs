using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Hosting.Connections;

/// <summary>The host's loggers for a node that opens before the host is built. They keep its lines until then. Thread-safe.</summary>
internal sealed class EarlyLoggers : ILoggerFactory
{
    private const int KeptLinesMax = 4_096;

    private readonly Lock _gate = new();
    private readonly List<Action> _kept = [];
    private volatile ILoggerFactory? _hosts;

    /// <summary>Writes the kept lines to the host's loggers, which also get all later ones.</summary>
    public void Connect(ILoggerFactory? hosts)
    {
        lock (_gate)
            _hosts = GuardedLoggers.Of(hosts);
        _kept.ForEach(static write => write());
        _kept.Clear();
    }

    public ILogger CreateLogger(string categoryName) => _hosts?.CreateLogger(categoryName) ?? new Early(this, categoryName);

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public void Dispose()
    {
        // The loggers belong to the host.
    }

    private bool TryKeep(Action write)
    {
        lock (_gate)
        {
            if (_hosts is null && _kept.Count < KeptLinesMax)
                _kept.Add(write);
            return _hosts is null;
        }
    }

    private sealed class Early(EarlyLoggers loggers, string category) : ILogger
    {
        private ILogger? Hosts => field ??= loggers._hosts?.CreateLogger(category);

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => Hosts?.BeginScope(state);

        public bool IsEnabled(LogLevel logLevel) => Hosts?.IsEnabled(logLevel) ?? logLevel >= LogLevel.Debug;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (Hosts is not null || !loggers.TryKeep(Write))
                Write();

            void Write() => Hosts!.Log(logLevel, eventId, state, exception, formatter);
        }
    }
}
