using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Upkeep;

/// <summary>
/// Looks for ranges in which everything was deleted (<see cref="VacantRanges"/>), behind the deletes, so that scans do not have to step
/// over them.
/// </summary>
/// <remarks>Threads: one survey at a time, on the pool; it begins with a scan that had to step over many deleted keys, or behind a batch of
/// deletes.</remarks>
internal sealed class VacancySurveyor(ReplicaCore core, VacantRanges vacant) : ReplicaPart(core)
{
    // Keys that one work item on the pool walks over: some milliseconds.
    private const int SurveyKeysMax = 4 * VacantRanges.RangeKeysMax;

    // Merging two tables costs more than what fewer keys take.
    private const int CollectedKeysMin = 50_000;

    /// <summary>
    /// Has the engine merge what was deleted, once the limit of history has passed it: where new keys always come behind the old ones,
    /// tables never overlap, and no compaction would come by.
    /// </summary>
    public async ValueTask CollectAsync(CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Core.Stopping);
        try
        {
            // Not entered: see VersionCollector.
            while (vacant.TakeCollectable(Core.Applied.HistoryLimit, CollectedKeysMin) is { } range)
                await Core.Engine.Handle.Engine.CompactAsync(range, either.Token).ConfigureAwait(false);
        }
        catch (ObjectDisposedException)
        {
            // A snapshot replaced the engine, or the replica is closed.
        }
    }

    /// <summary>The engine is about to get a batch. By the apply loop.</summary>
    public void BeginGroup(ReadOnlySpan<byte> encodedBatch) => vacant.BeginGroup(encodedBatch);

    /// <summary>The engine has the batch.</summary>
    public void EndGroup(ReadOnlySpan<byte> encodedBatch)
    {
        if (vacant.EndGroup(encodedBatch))
            Start();
    }

    /// <summary>A scan had to step over many deleted keys from here on.</summary>
    public void Add(byte[] engineKey)
    {
        vacant.AddPlace(engineKey);
        Start();
    }

    // There are places to look at: one survey walks over them, however many ask for it.
    private void Start()
    {
        if (vacant.TryBecomeSurveyor())
            ThreadPool.UnsafeQueueUserWorkItem(static surveyor => surveyor.Survey(), this, preferLocal: false);
    }

    private void Survey()
    {
        VacantRanges.Survey? waiting = null;
        for (int keyCount = 0; keyCount < SurveyKeysMax && waiting is null;)
        {
            if (!vacant.TryTakePlace(out byte[] place))
                return;
            if (!TryEnterEngine(out EngineHandle? engine))
                break;
            try
            {
                keyCount += SurveyFrom(engine.Engine, place, out waiting);
            }
            catch (Exception)
            {
                // Whoever reads there meets it again, and tells. An engine may throw anything, which here would end the process.
                keyCount++;
            }
            finally
            {
                engine.Exit();
            }
        }

        // Another work item on the pool; or the end of the group that one has to wait for begins it.
        if (vacant.LeaveSurvey(waiting) && Core.Fault is null)
            Start();
    }

    // From the end of the last known range, so that the two touch; and where a value lies between, from the place itself.
    private int SurveyFrom(IStorageEngine engine, byte[] place, out VacantRanges.Survey? waiting)
    {
        int keyCount = 1;
        byte[] from = vacant.BehindLastBefore(place);
        while (true)
        {
            waiting = vacant.BeginSurvey();
            VacantRange found = VacancySurvey.Walk(
                engine, from, vacant.StartOfNext(from), Timestamps.LastKnown, VacantRanges.RangeKeysMax, out bool isCut);
            keyCount += found.KeyCount;
            if (!vacant.EndSurvey(waiting, found))
            {
                vacant.Resume(place);
                return keyCount;
            }

            waiting = null;
            bool isBehind = found.End.AsSpan().SequenceCompareTo(place) > 0;
            if (isCut)
                vacant.Resume(isBehind ? found.End : place);
            if (isCut || isBehind || from.AsSpan().SequenceEqual(place))
                return keyCount;
            from = place;
        }
    }
}
