using System.Diagnostics;
using System.Runtime;

namespace ShardForge.Node.Monitoring;

/// <summary>Tells when a new process has stopped spending its CPU on compiling code, so that it may take leaders (R128).</summary>
/// <remarks>A process that is warm stays warm. Thread-safe.</remarks>
internal sealed class WarmUp
{
    private const double CompilingShareMax = 0.1;

    private static readonly TimeSpan s_sampleMin = TimeSpan.FromSeconds(1.5), s_coldMax = TimeSpan.FromSeconds(30);

    private readonly Lock _gate = new();
    private TimeSpan? _firstAt;
    private TimeSpan _sampledAt, _compiled;
    private volatile bool _isWarm;

    /// <summary>The nodes of one process share their code.</summary>
    public static WarmUp OfProcess { get; } = new();

    public bool IsWarm => _isWarm;

    public void Sample() => Sample(Stopwatch.GetElapsedTime(0), JitInfo.GetCompilationTime());

    /// <param name="now">The time on a monotonic clock.</param>
    /// <param name="compiled">The time that the process has spent in the JIT compiler so far.</param>
    public void Sample(TimeSpan now, TimeSpan compiled)
    {
        lock (_gate)
        {
            if (_firstAt is { } first)
            {
                if (_isWarm || now - _sampledAt < s_sampleMin)
                    return;
                _isWarm = now - first >= s_coldMax || compiled - _compiled < (now - _sampledAt) * CompilingShareMax;
            }

            (_firstAt, _sampledAt, _compiled) = (_firstAt ?? now, now, compiled);
        }
    }
}
