using ShardForge.Common;
using ShardForge.Node.Monitoring;

namespace ShardForge.Tests.Simulation;

/// <summary>One run of a program. All work that it queues, and every timer and thread that it starts, belongs to it.</summary>
internal sealed class SimulatedProcess(string name, Host host)
{
    private int _pauses;
    private TimeSpan _pausedAt;

    public string Name => name;

    public Host Host => host;

    public bool IsDead { get; private set; }

    /// <summary>Whether the process has disposed its node, or cancelled its open, and that call has returned.</summary>
    public bool HasStopped { get; set; }

    public bool IsPaused => _pauses > 0;

    /// <summary>The total length of the pauses that have ended.</summary>
    public TimeSpan PausedFor { get; private set; }

    /// <summary>The events that came due during a pause.</summary>
    public List<ScheduledEvent> Held { get; } = [];

    /// <summary>Whether the process runs a node of the cluster under test, and not one of a second cluster.</summary>
    public bool IsOfCluster { get; init; }

    /// <summary>The CPU of a node in a benchmark. In any other run, computing takes no time.</summary>
    public Cpu? Cpu { get; init; }

    public Network.ITransport? Transport { get; set; }

    /// <summary>The volume with which the process was started.</summary>
    public SimulatedDisk? Disk { get; init; }

    /// <summary>See <see cref="LibraryHooks.MoveThread"/>.</summary>
    public object? SpareAlarms { get; set; }

    public long PendingWorkItems { get; set; }

    public WarmUp WarmUp { get; } = new();

    public LongWork LongWork { get; } = new(cpus: 1);

    /// <summary>Holds all events back until <see cref="Resume"/> was called as often.</summary>
    public void Pause()
    {
        if (_pauses++ == 0)
            _pausedAt = Scheduler.Now;
    }

    public void Resume()
    {
        if (--_pauses > 0)
            return;
        PausedFor += Scheduler.Now - _pausedAt;
        foreach (ScheduledEvent held in Held)
            Scheduler.ScheduleSoon(held);
        Held.Clear();
    }

    /// <summary>Nothing of the process runs again, not even a <c>finally</c> block. Its threads stay parked.</summary>
    public void Kill()
    {
        IsDead = true;
        Held.Clear();
        Scheduler.ForgetWaiters(this);
    }
}

/// <summary>What the processes of one machine have in common: their place in the network, and their clocks.</summary>
internal sealed class Host(int index)
{
    public int Index => index;

    private TimeSpan _lastReading;

    /// <summary>The monotonic clock at the start of the run, less the time for which it has stood still.</summary>
    public TimeSpan Uptime { get; set; }

    /// <summary>Whether the clock that fails is the monotonic one, or null while none has. No lease is safe if both fail.</summary>
    public bool? IsSuspendable { get; set; }

    /// <summary>How much faster than the world's time the clocks run, in parts per million.</summary>
    public int Drift { get; init; }

    public TimeSpan WallClockOffset { get; set; }

    /// <summary>The longest time that an fsync or a queued read takes now.</summary>
    public TimeSpan DiskLatency { get; set; } = TimeSpan.FromMilliseconds(2);

    /// <summary>The time since the start of the run, by this machine's clocks.</summary>
    public TimeSpan Time => Scheduler.Now + new TimeSpan(Scheduler.Now.Ticks * Drift / 1_000_000);

    public TimeSpan ReadMonotonicClock() => _lastReading = Uptime + Time;

    /// <summary>Lets the monotonic clock go on from its last reading, as after the machine was suspended.</summary>
    public void LoseSuspendedTime() => Uptime = _lastReading - Time;

    public TimeSpan ToWorldTime(TimeSpan delay) => delay - new TimeSpan((long)((Int128)delay.Ticks * Drift / (1_000_000 + Drift)));
}
