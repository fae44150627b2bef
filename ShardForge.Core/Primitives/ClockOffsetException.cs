using System.Globalization;

namespace ShardForge;

/// <summary>
/// A read by time (<see cref="ReadOptions.At"/>) was refused because of clock skew: the cluster's clock is so far ahead of this node's that
/// the read would return a much older state. Nothing was read; not transient. Read the latest state, or read by timestamp
/// (<see cref="ReadOptions.AtTimestamp"/>).
/// </summary>
/// <remarks>
/// This happens after the cluster followed a clock that ran ahead. Timestamps never go back, so they advance at half speed until the nodes'
/// clocks catch up.
/// </remarks>
public sealed class ClockOffsetException : ShardForgeException
{
    // This limit is far above the skew of clocks that NTP synchronises, and above the clock's jump at a leader change.
    private static readonly TimeSpan s_offsetMax = TimeSpan.FromSeconds(10);

    /// <summary>Creates the exception.</summary>
    /// <param name="message">The requested time, and how far the clocks are apart.</param>
    /// <param name="offset">The cluster's clock minus this node's.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public ClockOffsetException(string message, TimeSpan offset, Exception? innerException = null)
        : base(message, isTransient: false, innerException) => Offset = offset;

    /// <summary>The cluster's clock minus this node's: how far the cluster is ahead.</summary>
    public TimeSpan Offset { get; }

    /// <summary>Whether the offset is larger than healthy clocks would show.</summary>
    internal static bool IsExcessive(TimeSpan offset) => offset.Duration() > s_offsetMax;

    internal static string Describe(TimeSpan offset, string nodeId)
    {
        string length = offset.Duration().ToString(@"d\.hh\:mm\:ss", CultureInfo.InvariantCulture);
        return offset > TimeSpan.Zero
            ? $"The cluster's clock is {length} ahead of that of node {nodeId}: it goes at half speed until they agree, since timestamps "
                + "never go back."
            : $"The cluster's clock is {length} behind that of node {nodeId}: it goes at double speed until they agree, and at once after "
                + "a start of all nodes.";
    }
}
