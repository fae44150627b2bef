using System.Collections.Concurrent;
using ShardForge.Common;

namespace ShardForge.Routing;

/// <summary>
/// Remembers which nodes do not answer, so that calls try other nodes first. After a pause that doubles with each failure, one call probes
/// the node again.
/// </summary>
/// <remarks>
/// The breaker only orders the candidates. If no other node is left, a failed node is still tried, so the breaker never makes a reachable
/// shard unreachable. Thread-safe.
/// </remarks>
internal sealed class CircuitBreaker(TimeProvider timeProvider)
{
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(2));
    private readonly ConcurrentDictionary<string, State> _states = new(StringComparer.Ordinal);

    /// <summary>Whether calls should try other nodes first. When a pause ends, exactly one caller gets false and probes the node.</summary>
    public bool IsOpen(string nodeId)
    {
        if (!_states.TryGetValue(nodeId, out State? state))
            return false;
        lock (state)
        {
            long now = timeProvider.GetTimestamp();
            if (state.Failures == 0)
                return false;
            if (timeProvider.GetElapsedTime(state.Since, now) < state.Pause)
                return true;
            state.Since = now;
            return false;
        }
    }

    public void Succeeded(string nodeId)
    {
        if (!_states.TryGetValue(nodeId, out State? state) || Volatile.Read(ref state.Failures) == 0)
            return;
        lock (state)
            state.Failures = 0;
    }

    public void Failed(string nodeId)
    {
        State state = _states.GetOrAdd(nodeId, static _ => new State());
        lock (state)
        {
            state.Failures++;
            state.Since = timeProvider.GetTimestamp();
            state.Pause = s_backoff.After(state.Failures);
        }
    }

    private sealed class State
    {
        public int Failures;
        public long Since;
        public TimeSpan Pause;
    }
}
