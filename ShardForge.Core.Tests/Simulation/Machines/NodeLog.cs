using Microsoft.Extensions.Logging;

namespace ShardForge.Tests.Simulation;

/// <summary>Puts a node's log into the trace, and has its errors judged. It is always on, so that a trace cannot change the run.</summary>
internal sealed class NodeLog(NodeProcess? node) : ILoggerFactory, ILogger
{
    public ILogger CreateLogger(string categoryName) => this;

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information;

    public void Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?,
        string> formatter)
    {
        string text = formatter(state, exception);
        Report.Detail($"logs {logLevel} {eventId.Id}: {text} {exception?.Message}");
        Events.Raise($"log event {eventId.Id}");
        if (node is not null)
            ErrorJudge.JudgeLog(node, logLevel, eventId.Id, text, exception);
    }

    public void Dispose()
    {
    }
}
