using ShardForge.Admin;
using ShardForge.Node.Monitoring;

namespace ShardForge.Node.Services;

/// <summary>The runs and failures of one of the application's services in this process. Thread-safe.</summary>
/// <remarks>
/// Failures count as in a row until a run outlasts its probation, which is twice as long as the last run that failed. So a service that
/// fails at every tick of a timer of one minute keeps failing, although it seems to work for most of the time.
/// </remarks>
internal sealed class ServiceEntry(ServiceBoard board, string name, bool isElected) : IDisposable
{
    private const int ErrorLengthMax = 500;

    private static readonly TimeSpan s_probationMin = TimeSpan.FromSeconds(10), s_probationMax = TimeSpan.FromMinutes(10);

    private readonly Lock _gate = new();
    private ServiceState _state = new(name, isElected);
    private long? _begunAt;
    private long _failedAt;
    private TimeSpan _lastRun;

    public string Name => name;

    public ServiceState State
    {
        get
        {
            lock (_gate)
            {
                return _state with
                {
                    RunsFor = _begunAt is { } begun ? board.Time.GetElapsedTime(begun) : null,
                    SinceLastError = _state.Failures == 0 ? default : board.Time.GetElapsedTime(_failedAt),
                };
            }
        }
    }

    public void BeginRun()
    {
        lock (_gate)
            (_begunAt, _lastRun) = (board.Time.GetTimestamp(), default);
    }

    public void EndRun()
    {
        lock (_gate)
        {
            _lastRun = _begunAt is { } begun ? board.Time.GetElapsedTime(begun) : _lastRun;
            (_begunAt, _state) = (null, _state with { HasProgressed = false, WaitsFor = null });
        }
    }

    public void NoteProgress()
    {
        lock (_gate)
            _state = _state with { HasProgressed = true, Failures = 0, LastError = null };
    }

    /// <summary>Records why the table cannot be watched, or with null, that it can again.</summary>
    public void NoteWait(string? reason)
    {
        lock (_gate)
            _state = _state with { WaitsFor = reason is null ? null : Shorten(reason) };
    }

    /// <summary>Records that the run which has just ended has failed, and returns the number of failures in a row.</summary>
    public int NoteFailure(Exception error)
    {
        Exception cause = error.GetBaseException();
        string text = Shorten($"{cause.GetType().Name}: {cause.Message}");
        lock (_gate)
        {
            _state = _state with
            {
                Failures = _lastRun >= _state.Probation ? 1 : _state.Failures + 1,
                Probation = TimeSpan.FromTicks(Math.Clamp(2 * _lastRun.Ticks, s_probationMin.Ticks, s_probationMax.Ticks)),
                LastError = text,
            };
            (_failedAt, _lastRun) = (board.Time.GetTimestamp(), default);
            return _state.Failures;
        }
    }

    /// <summary>Forgets the failures after a run that goes well, unless the last one has happened since that run began.</summary>
    public void ForgetFailuresBefore(TimeSpan runsFor)
    {
        lock (_gate)
        {
            if (board.Time.GetElapsedTime(_failedAt) >= runsFor)
                _state = _state with { Failures = 0, LastError = null };
        }
    }

    public void Dispose() => board.Remove(this);

    private static string Shorten(string text) => text.Length > ErrorLengthMax ? $"{text[..ErrorLengthMax].ReplaceLineEndings(" ")}…"
        : text.EndsWith('?') ? text.ReplaceLineEndings(" ") : ProblemText.Sentence(text.ReplaceLineEndings(" "));
}
