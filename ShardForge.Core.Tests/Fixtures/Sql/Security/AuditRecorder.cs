using System.Collections.Concurrent;
using System.Globalization;
using Microsoft.Extensions.Logging;

namespace ShardForge.Tests.Sql.Security;

/// <summary>Keeps the structured events of the category <c>ShardForge.Audit</c>, and the rendered lines of all categories.</summary>
internal sealed class AuditRecorder : ILoggerFactory
{
    private readonly ConcurrentQueue<Dictionary<string, string>> _events = new();

    public ConcurrentQueue<string> Lines { get; } = new();

    /// <summary>Returns the events of some actions, each as the given fields with bars between them.</summary>
    public string[] Show(string actions, string fields) =>
        [.. _events.Where(each => actions.Split(' ').Contains(each["Action"]))
            .Select(each => string.Join('|', fields.Split(' ').Select(field => each.GetValueOrDefault(field, ""))))];

    /// <summary>The texts of the statements that have started.</summary>
    public string[] Statements => [.. _events.Where(static each => each["Action"] == "statement" && each["Outcome"] == "started")
        .Select(static each => each["Text"])];

    public void Clear() => _events.Clear();

    public ILogger CreateLogger(string categoryName) => new Logger(this, categoryName == "ShardForge.Audit");

    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

    public void Dispose()
    {
    }

    private sealed class Logger(AuditRecorder recorder, bool isAudit) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            recorder.Lines.Enqueue(formatter(state, exception));
            if (isAudit && state is IEnumerable<KeyValuePair<string, object?>> fields)
            {
                recorder._events.Enqueue(fields.ToDictionary(
                    static field => field.Key, static field => Convert.ToString(field.Value, CultureInfo.InvariantCulture) ?? ""));
            }
        }
    }
}
