using System.Globalization;

namespace ShardForge.Metadata.Settings;

/// <summary>Since when all nodes of an unfinished upgrade have run one version (R42).</summary>
/// <remarks><code>
/// upgrade:      2027-01-10T09:00:00Z    since when; absent while the versions differ
/// upgrade:n1    0.8.0 17                the version and the open counter of the last run that n1 has noted
/// </code>
/// The notes are among the settings, which older builds keep and ignore. An older build therefore notes nothing, and its run shows as a gap
/// in the open counter, even if the whole cluster was rolled back and no node was left to see it.
/// </remarks>
internal static class UpgradeNotes
{
    public const string SinceName = "upgrade:";

    public static TimeSpan DefaultWait => TimeSpan.FromDays(7);

    public static bool IsName(string setting) => setting.StartsWith(SinceName, StringComparison.Ordinal);

    public static string NameOf(string nodeId) => SinceName + nodeId;

    public static string Show(DateTimeOffset time) => time.UtcDateTime.ToString("s", CultureInfo.InvariantCulture) + "Z";

    public static string Show(string version, ulong run) => string.Create(CultureInfo.InvariantCulture, $"{version} {run}");

    public static bool HasNoted(ClusterState state, string nodeId, string version, ulong run) =>
        state.ChangedSettings.Find(NameOf(nodeId))?.Value == Show(version, run);

    public static bool HasOtherVersion(ClusterState state, string nodeId, string version) =>
        state.ChangedSettings.Find(NameOf(nodeId))?.Value?.StartsWith(version + " ", StringComparison.Ordinal) == false;

    public static DateTimeOffset? FindSince(ClusterState state) => DateTimeOffset.TryParse(
        state.ChangedSettings.Find(SinceName)?.Value, CultureInfo.InvariantCulture, DateTimeStyles.None, out DateTimeOffset since)
        ? since : null;

    /// <summary>Returns how long the cluster waits before it finishes an upgrade, or null if it never does.</summary>
    public static TimeSpan? FindWait(ClusterState state) => state.ChangedSettings.Get(ClusterSetting.FinishUpgradeAfter, DefaultWait);
}
