using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace ShardForge.Common;

/// <summary>The host's loggers, which lose a line instead of throwing.</summary>
/// <remarks>
/// A logger can throw, as when its disk is full or its test has ended. Events are logged between the steps of a protocol, so the next step
/// would never run: a new leader would serve, but not wake the calls that wait for it.
/// </remarks>
internal sealed class GuardedLoggers(ILoggerFactory hosts) : ILoggerFactory
{
    public static ILoggerFactory Of(ILoggerFactory? hosts) =>
        hosts is null or NullLoggerFactory ? NullLoggerFactory.Instance : hosts as GuardedLoggers ?? new(hosts);

    public ILogger CreateLogger(string categoryName)
    {
        try
        {
            return new Guarded(hosts.CreateLogger(categoryName));
        }
        catch (ObjectDisposedException)
        {
            return NullLogger.Instance;
        }
    }

    public void AddProvider(ILoggerProvider provider) => hosts.AddProvider(provider);

    public void Dispose()
    {
        // The factory belongs to the host.
    }

    private sealed class Guarded(ILogger logger) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => logger.BeginScope(state);

        public bool IsEnabled(LogLevel logLevel)
        {
            try
            {
                return logger.IsEnabled(logLevel);
            }
            catch (Exception)
            {
                return false;
            }
        }

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            try
            {
                logger.Log(logLevel, eventId, state, exception, formatter);
            }
            catch (Exception)
            {
                // There is nowhere else to report it.
            }
        }
    }
}
