using System.Diagnostics.Metrics;
using System.Reflection;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Network;
using ShardForge.Node.Monitoring;
using ShardForge.Sql.Types.Functions;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>Replaces the library's native waits, and what all nodes of a real process share.</summary>
internal static class LibraryHooks
{
    private static readonly FieldInfo s_threadSlot = Field(typeof(ReadEpoch), "s_threadSlot");
    private static readonly FieldInfo s_spareAlarms = Field(typeof(Deadline).GetNestedType("Alarm", BindingFlags.NonPublic)!, "s_spare");
    private static Meter? s_meter;
    private static Instruments? s_instruments;

    /// <summary>Resets the library's statics that the nodes of an earlier seed have changed.</summary>
    public static void Reset()
    {
        s_meter?.Dispose();
        s_instruments = null;
        SnapshotFaults.Reset();
        Durability.Reset();
        OpenFiles.Reset();
        Field(typeof(ColdWaits), "s_poolThreads").SetValue(null, 0);
        Field(typeof(PeerCalls), "s_lastCorrelation").SetValue(null, 0UL);
        Field(typeof(ReadEpoch), "s_isCollectQueued").SetValue(null, 0);
        Field(typeof(ReadEpoch), "s_waitingStamp").SetValue(null, 0L);
        ((ConditionalWeakTable<TimeProvider, StrongBox<long>>)Field(typeof(UuidFunctions), "s_last").GetValue(null)!).Clear();
        ((List<nint>)Field(typeof(ReadEpoch), "s_slots").GetValue(null)!).Clear();
        ((Queue<(long, IRetired)>)Field(typeof(ReadEpoch), "s_retired").GetValue(null)!).Clear();
    }

    /// <summary>Makes the calling thread one of another process. Its pool of timers stays behind, because they are still set.</summary>
    public static void MoveThread(SimulatedProcess from, SimulatedProcess to)
    {
        using Outside outside = new();
        from.SpareAlarms ??= s_spareAlarms.GetValue(null);
        s_spareAlarms.SetValue(null, to.SpareAlarms);
    }

    /// <summary>Returns the address of the calling thread's read epoch, or 0 if it has never entered one.</summary>
    public static unsafe nint EpochOfThread()
    {
        using Outside outside = new();
        return (nint)Pointer.Unbox(s_threadSlot.GetValue(null)!);
    }

    [Hook(typeof(ReadEpoch), nameof(ReadEpoch.Retire), Kind = HookKind.Wraps)]
    public static void RetireAsOwn(IRetired item) => ReadEpoch.Retire(HookAttribute.Original(new Owned(item, Scheduler.Current.Process)));

    [Hook(typeof(ShortSleep), nameof(ShortSleep.For))]
    public static void Sleep(TimeSpan time) => Scheduler.Sleep(time + TimeSpan.FromMicroseconds(50));

    // A thread of the lowest priority would keep the baton for as long as the real machine is busy.
    [Hook(typeof(ThreadNiceness), nameof(ThreadNiceness.Least))]
    public static void LowerPriority()
    {
    }

    // The real heap's collections are not part of a seed.
    [Hook(typeof(HeapWatch), nameof(HeapWatch.Look))]
    public static void LookAtHeap()
    {
    }

    [Hook(typeof(ThreadPoolMonitor), nameof(ThreadPoolMonitor.Start))]
    public static object WatchPool(object onStarved) => RuntimeHelpers.GetUninitializedObject(typeof(ThreadPoolMonitor));

    // The simulated pool has a thread for all work.
    [Hook(typeof(PoolMinimum), nameof(PoolMinimum.TryAddThread))]
    public static bool AddPoolThread() => true;

    [Hook(typeof(PoolMinimum), nameof(PoolMinimum.RemoveThread))]
    public static void RemovePoolThread()
    {
    }

    [Hook(typeof(Instruments), "get_" + nameof(Instruments.OfProcess))]
    public static Instruments InstrumentsOfProcess() => s_instruments ??= new(s_meter = new(Instruments.MeterName));

    [Hook(typeof(ReaderThreads), nameof(ReaderThreads.Start))]
    public static void StartRead(QueuedReads reads, int index)
    {
        SimulatedProcess process = Scheduler.Current.Process;
        Scheduler.Post(process, Scheduler.Randomness.Milliseconds(0, process.Host.DiskLatency.TotalMilliseconds / 4),
            () => reads.Run(index));
    }

    [Hook(typeof(WarmUp), "get_" + nameof(WarmUp.OfProcess))]
    public static WarmUp WarmUpOfProcess() => Scheduler.Current.Process.WarmUp;

    [Hook(typeof(LongWork), "get_" + nameof(LongWork.OfProcess))]
    public static LongWork LongWorkOfProcess() => Scheduler.Current.Process.LongWork;

    [Hook(typeof(InMemoryContent), nameof(InMemoryContent.Write), Kind = HookKind.Observes)]
    public static void WriteFile(object content, string path, ReadOnlySpan<byte> bytes, long offset) =>
        Scheduler.Record(path, offset, bytes);

    [Hook(typeof(NameJournal), nameof(NameJournal.Flush), Kind = HookKind.Observes)]
    public static void SyncNames(NameJournal journal, string directory) => Probes.NoteFsync(Unsynced.IsPending(journal, directory));

    [Hook(typeof(FaultyContent), nameof(FaultyContent.Flush), Kind = HookKind.Observes)]
    public static void SyncBytes(FaultyContent content) => Probes.NoteFsync(hasEffect: true);

    // The library would only stop a replica, and might recover before anybody notices. Some tests expect the exception.
    [Hook(typeof(Invariant), "Fail", Kind = HookKind.Observes)]
    public static void FailInvariant(string condition, string file, int line)
    {
        if (!SuiteRun.IsRunning)
            Report.Fail($"An invariant does not hold on {Scheduler.Current.Process.Name}: {condition} ({Path.GetFileName(file)}:{line}).");
    }

    // The library would stop the nodes of all simulated processes.
    [Hook(typeof(LastResort), nameof(LastResort.StopNodes))]
    public static void StopNodes(Exception error) =>
        Report.Fail($"An exception has reached the top of a stack on {Scheduler.Current.Process.Name}: {error}");

    private static FieldInfo Field(Type type, string name) => type.GetField(name, BindingFlags.NonPublic | BindingFlags.Static)
        ?? throw new InvalidOperationException($"{type} has no field {name} any more.");

    // A thread of any process may free the object. That can start a thread of its engine, which must belong to the engine's process.
    private sealed class Owned(IRetired item, SimulatedProcess owner) : IRetired
    {
        public void OnUnreachable()
        {
            (SimulatedThread thread, SimulatedProcess running) = (Scheduler.Current, Scheduler.Current.Process);
            thread.Process = owner.IsDead ? running : owner;
            item.OnUnreachable();
            thread.Process = running;
        }
    }
}
