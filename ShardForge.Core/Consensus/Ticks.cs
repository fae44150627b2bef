using System.Diagnostics;

namespace ShardForge.Consensus;

/// <summary>Converts durations to <see cref="Stopwatch"/> ticks.</summary>
internal static class Ticks
{
    public static long Of(TimeSpan time) => (long)(time.TotalSeconds * Stopwatch.Frequency);
}
