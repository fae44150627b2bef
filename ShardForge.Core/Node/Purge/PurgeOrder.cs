using System.Globalization;
using ShardForge.Metadata;
using ShardForge.Metadata.Settings;

namespace ShardForge.Node.Purge;

/// <summary>The cluster's latest purge, which the metadata group stores among the settings (R264).</summary>
/// <remarks><code>
/// value | phase | started at | deleted before | history limit | bytes per second |        text, separated by spaces
/// </code></remarks>
/// <param name="Phase">How far the purge has come.</param>
/// <param name="StartedAt">Identifies the purge.</param>
/// <param name="DeletedBefore">Everything that is to go was deleted before this timestamp, so the tombstone limit must pass it.</param>
/// <param name="HistoryLimit">The limit that a replica must have applied. It is at least as late, and follows the erasures.</param>
/// <param name="BytesPerSecond">The rate at which each node rewrites SSTables.</param>
internal sealed record PurgeOrder(
    PurgePhase Phase, Timestamp StartedAt, Timestamp DeletedBefore, Timestamp HistoryLimit, long BytesPerSecond)
{
    /// <summary>The revision of the stored value, on which the next change depends.</summary>
    public ulong Revision { get; private init; }

    public bool IsRunning => Phase < PurgePhase.Done;

    /// <summary>Returns null if there has been no purge, or if a newer build has stored one that this build cannot read.</summary>
    public static PurgeOrder? Of(ClusterState? state) =>
        state?.ChangedSettings.Find(SettingTable.PurgeName) is { Value: { } text } stored
        && text.Split(' ') is [string name, string started, string deleted, string limit, string rate]
        && Enum.TryParse(name, out PurgePhase phase)
            ? new(phase, new(Number(started)), new(Number(deleted)), new(Number(limit)), (long)Number(rate)) { Revision = stored.Revision }
            : null;

    public override string ToString() => string.Create(
        CultureInfo.InvariantCulture, $"{Phase} {StartedAt.Value} {DeletedBefore.Value} {HistoryLimit.Value} {BytesPerSecond}");

    private static ulong Number(string text) => ulong.Parse(text, CultureInfo.InvariantCulture);
}
