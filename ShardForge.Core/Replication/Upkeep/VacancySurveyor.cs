using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Storage;

namespace ShardForge.Replication.Upkeep;

/// <summary>
/// Finds, in the background, the ranges in which every key is deleted (<see cref="VacantRanges"/>), so that scans can skip them.
/// </summary>
/// <remarks>
/// One survey runs at a time, on the thread pool. It starts after many deletes are applied, or after a scan has stepped over many deleted
/// keys.
/// </remarks>
internal sealed class VacancySurveyor(ReplicaCore core, VacantRanges vacant) : ReplicaPart(core)
{
    // The number of keys that one thread-pool work item scans, which takes a few milliseconds.
    private const int SurveyKeysMax = 4 * VacantRanges.RangeKeysMax;

    // For fewer keys, a compaction costs more than it frees.
    private const int CollectedKeysMin = 50_000;

    /// <summary>
    /// Compacts the deleted ranges that the history limit has passed. If new keys always sort after the old ones, as in a queue, SSTables
    /// never overlap and no automatic compaction would reach these ranges.
    /// </summary>
    public async ValueTask CollectAsync(CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Core.Stopping);
        try
        {
            // The engine is not entered, because a long compaction must not delay closing it.
            while (vacant.TakeCollectable(Core.Applied.HistoryLimit, CollectedKeysMin) is { } range)
                await Core.Engine.Handle.Engine.CompactAsync(range, either.Token).ConfigureAwait(false);
        }
        catch (ObjectDisposedException)
        {
            // A snapshot replaced the engine, or the replica is closed.
        }
    }

    /// <summary>Called by the apply loop before it writes a batch to the engine.</summary>
    public void BeginGroup(ReadOnlySpan<byte> encodedBatch) => vacant.BeginGroup(encodedBatch);

    /// <summary>Called by the apply loop after the engine write. Starts a survey if there are candidates.</summary>
    public void EndGroup(ReadOnlySpan<byte> encodedBatch)
    {
        if (vacant.EndGroup(encodedBatch))
            Start();
    }

    /// <summary>Reports an engine key from which a scan had to step over many deleted keys.</summary>
    public void Add(byte[] engineKey)
    {
        vacant.AddPlace(engineKey);
        Start();
    }

    // Starts a survey of the candidates, unless one is already running.
    private void Start()
    {
        if (vacant.TryBecomeSurveyor())
            PoolWork.Queue(static survey => FullHeap.Retry((Action)survey!), new Action(Survey));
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
                // An engine may throw anything, and here that would end the process. A read of the same keys meets the error again and
                // reports it.
                keyCount++;
            }
            finally
            {
                engine.Exit();
            }
        }

        // Continue in a new work item. If an apply group must end first, EndGroup restarts the survey.
        if (vacant.LeaveSurvey(waiting) && Core.Fault is null)
            Start();
    }

    // Start at the end of the previous vacant range, so that the two are adjacent. If a value lies in between, start again at the
    // candidate.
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
