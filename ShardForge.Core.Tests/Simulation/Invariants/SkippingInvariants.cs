using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that a scan which skips blocks by their timestamps finds the same versions as one that reads all (R250).</summary>
/// <remarks>Unlike the other checks, this one reads the engine, so it may wait for a disk or fail as the scan itself could.</remarks>
internal static class SkippingInvariants
{
    // A catch-up opens a scan for each of its small steps, and comparing them all would cost the square of the data.
    private const int ScansPerCheck = 5;

    private static int s_scans;

    public static void Reset() => s_scans = 0;

    [Hook(typeof(ChangedVersions), nameof(ChangedVersions.Find), Kind = HookKind.Observes)]
    public static void CompareScans(IStorageEngine engine, KeyRange userKeys, TimestampWindow window, IStorageSnapshot? snapshot)
    {
        if (!Invariants.Apply || snapshot is null || s_scans++ % ScansPerCheck != 0)
            return;
        List<string> skipping = List(window), whole = List(skips: null);

        // While a scan waits for the disk, a compaction may collect versions below the history limit, also under a snapshot.
        if (!AreEqual(skipping, whole) && !AreEqual(skipping = List(window), whole) && AreEqual(whole, List(skips: null)))
        {
            Invariants.Fail(
                $"finds {skipping.Count} versions from {window.Oldest} to {window.Newest} by skipping and {whole.Count} without; "
                + $"the first that differs is {skipping.Except(whole).Concat(whole.Except(skipping)).FirstOrDefault()}");
        }

        static bool AreEqual(List<string> one, List<string> other) => one.SequenceEqual(other, StringComparer.Ordinal);

        List<string> List(TimestampWindow? skips)
        {
            using IStorageIterator versions = engine.Scan(
                MvccKey.VersionRange(userKeys), new StorageScanOptions { Snapshot = snapshot, Timestamps = skips, BypassesCache = true });
            List<string> keys = [];
            while (versions.MoveNext())
            {
                if (window.Contains(MvccKey.ReadSuffix(versions.Key[^MvccKey.SuffixBytes..]).Value))
                    keys.Add(Convert.ToHexString(versions.Key));
            }

            return keys;
        }
    }
}
