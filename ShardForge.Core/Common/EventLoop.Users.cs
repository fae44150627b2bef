using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>Which loops run, and which of them waits for each socket. The static lock guards this part.</summary>
internal sealed partial class EventLoop
{
    // A move needs time to show in the shares, and a loop that has ended costs two threads to start again.
    private static readonly TimeSpan s_movePause = TimeSpan.FromMilliseconds(60), s_mergeAfter = TimeSpan.FromSeconds(1);
    private static readonly Lock s_gate = new();
    private static readonly List<EventLoop> s_further = [];     // each of them is a user of the main loop
    private static volatile EventLoop? s_main;
    private static long s_lastId;

    private int _userCount;
    private double _share;
    private long _measuredAt, _movedAt, _neededAt = Stopwatch.GetTimestamp();

    /// <summary>The loop that has the nodes' timers and links and all new connections, or null if there is none.</summary>
    public static EventLoop? Main => s_main;

    // A running thread would keep a collectible load context (a plug-in) alive.
    private static bool IsWanted => Epoll.IsSupported && !LoadContext.IsCollectible
        && !(AppContext.TryGetSwitch("ShardForge.DisableEventLoop", out bool isDisabled) && isDisabled);

    // A loop that sleeps measures nothing.
    private double Share => Stopwatch.GetElapsedTime(_measuredAt) < s_mergeAfter ? _share : 0;

    /// <summary>Tells a stream whenever its socket becomes readable, until it is removed.</summary>
    /// <returns>False if there is no loop on this platform, or the process lacks the threads or file descriptors.</returns>
    public static bool TryAdd(PolledStream stream)
    {
        lock (s_gate)
        {
            if (!IsWanted || (s_main ??= TryStart()) is not { } loop)
                return false;
            loop._userCount++;
            try
            {
                stream.Id = ++s_lastId;
                return loop.TryTakeLocked(stream);
            }
            finally
            {
                loop.ReleaseLocked();
            }
        }
    }

    public static void Remove(PolledStream stream)
    {
        lock (s_gate)
        {
            if (stream.Loop is { } loop && loop._streams.TryRemove(stream.Id, out _))
                loop.ReleaseLocked();
        }
    }

    /// <summary>Keeps the main loop running for a node's timers, until the result is disposed.</summary>
    /// <returns>Null in the same cases in which <see cref="TryAdd"/> fails.</returns>
    public static IDisposable? TryHold()
    {
        lock (s_gate)
        {
            if (!IsWanted || (s_main ??= TryStart()) is not { } loop)
                return null;
            loop._userCount++;
            return new Hold(loop);
        }
    }

    /// <summary>Gives some clients to another loop if this one is full, or all to the main loop if that is enough.</summary>
    /// <param name="load">The window that has just ended.</param>
    /// <param name="active">The streams that had messages in it.</param>
    internal void Balance(LoopLoad load, IReadOnlyCollection<PolledStream> active)
    {
        lock (s_gate)
        {
            if (_userCount == 0 || s_main is not { } main)
                return;
            (_share, _measuredAt) = (load.Share, Stopwatch.GetTimestamp());
            if (_share + main.Share > LoopLoad.MergedShareMax)
                _neededAt = _measuredAt;
            if (this != main && Stopwatch.GetElapsedTime(_neededAt) > s_mergeAfter)
            {
                MoveLocked([.. _streams.Values], main);
            }
            else if (active.Count > 1 && load.WantsAnotherLoop(Environment.ProcessorCount)
                && Stopwatch.GetElapsedTime(_movedAt) > s_movePause)
            {
                PolledStream[] clients = [.. active.Where(static stream => stream.IsClient).Take(Math.Max(1, active.Count / 4))];
                if (clients.Length > 0 && FindSpareLocked(main) is { } spare)
                    MoveLocked(clients, spare);
            }
        }
    }

    private EventLoop? FindSpareLocked(EventLoop main)
    {
        EventLoop? least = s_further.Append(main).Where(loop => loop != this && !loop._isPaused).MinBy(static loop => loop.Share);
        if (least?.Share < LoopLoad.SpareShareMax)
            return Stopwatch.GetElapsedTime(least._movedAt) > s_movePause ? least : null;
        if (s_further.Count + 1 >= Environment.ProcessorCount || TryStart() is not { } added)
            return null;
        s_further.Add(added);
        main._userCount++;
        return added;
    }

    // The new loop reports a socket that is readable already, so no message is missed. Work that is under way ends where it has begun.
    private void MoveLocked(PolledStream[] streams, EventLoop target)
    {
        _movedAt = target._movedAt = target._neededAt = Stopwatch.GetTimestamp();
        target._userCount++;
        foreach (PolledStream stream in streams)
        {
            if (!_streams.ContainsKey(stream.Id) || !target.TryTakeLocked(stream))
                continue;
            _streams.TryRemove(stream.Id, out _);
            _epoll.Remove(stream.Socket.SafeHandle);
            ReleaseLocked();
        }

        target.ReleaseLocked();
    }

    private bool TryTakeLocked(PolledStream stream)
    {
        _streams[stream.Id] = stream;
        if (!_epoll.TryAdd(stream.Socket.SafeHandle, stream.Id))
        {
            _streams.TryRemove(stream.Id, out _);
            return false;
        }

        stream.Loop = this;
        _userCount++;
        return true;
    }

    private void ReleaseLocked()
    {
        if (--_userCount > 0)
            return;
        if (s_further.Remove(this))
            s_main!.ReleaseLocked();
        else
            s_main = null;
        Stop();
    }

    private sealed class Hold(EventLoop loop) : IDisposable
    {
        private EventLoop? _loop = loop;

        public void Dispose()
        {
            lock (s_gate)
                Interlocked.Exchange(ref _loop, null)?.ReleaseLocked();
        }
    }
}
