using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>The read queue on Linux: one thread that keeps the reads of the whole process in flight through an io_uring.</summary>
/// <remarks>
/// <para>Only that thread uses the ring, because the kernel cancels the requests of a thread that ends, as those of the pool do. While it
/// waits for completions, callers wake it through an eventfd. When it has been idle for a while, it closes the ring and ends.</para>
/// <para>The kernel writes only into native buffers of this class, never into a caller's memory. A read that fails or comes back short is
/// repeated by <see cref="ReaderThreads"/>, so errors and the end of a file look as they do for <see cref="IFile.Read"/>.</para>
/// </remarks>
internal sealed unsafe class IoUringReader
{
    /// <summary>The environment variable that forbids io_uring (0), or allows it even under a seccomp filter (1).</summary>
    private const string Variable = "SHARDFORGE_IO_URING";

    /// <summary>The most reads in flight. One more entry of the ring is for the eventfd.</summary>
    private const int DepthMax = RingBuffers.Slots - 1, WakeTag = DepthMax;

    /// <summary>
    /// The kernel prepares all reads of a submission before it starts the first. With small ones, the device works in the meantime.
    /// </summary>
    private const int ReadsPerSubmission = 8;

    /// <summary>How long reader threads are used after a refusal, which may have been a passing lack of memory or descriptors.</summary>
    private static readonly TimeSpan s_refusalLife = TimeSpan.FromMinutes(1);

    private static readonly bool s_isAllowed = LinuxCalls.AreKnown && IsAllowed(Environment.GetEnvironmentVariable(Variable), ReadStatus);
    private static readonly object s_gate = new();
    private static readonly Queue<Request> s_waiting = new();
    private static IoUringReader? s_running;
    private static long s_refusedAt;

    private readonly IoUring _ring;
    private readonly int _event;
    private readonly RingBuffers _buffers = new();
    private readonly Request[] _inFlight = new Request[DepthMax];
    private readonly Stack<int> _freeTags = new(Enumerable.Range(0, DepthMax));
    private readonly List<int> _newTags = new(DepthMax);
    private bool _isPolling, _hasGivenUp;
    private bool _needsWake;      // guarded by the gate

    private IoUringReader(IoUring ring, int wakeEvent) => (_ring, _event) = (ring, wakeEvent);

    /// <summary>Whether io_uring is forbidden in this process, or was refused at the last attempt.</summary>
    public static bool IsRefused => !s_isAllowed || Volatile.Read(ref s_refusedAt) != 0;

    /// <summary>Decides whether the process may try io_uring at all.</summary>
    /// <remarks>A seccomp filter may answer a system call by killing the process, and there is no way to ask it first.</remarks>
    /// <param name="variable">The value of the environment variable, or null.</param>
    /// <param name="readStatus">Returns the text of <c>/proc/self/status</c>, or null if it cannot be read.</param>
    public static bool IsAllowed(string? variable, Func<string?> readStatus) => variable switch
    {
        "0" => false,
        "1" => true,
        _ => readStatus() is { } status
            && (status.Contains("Seccomp:\t0", StringComparison.Ordinal) || !status.Contains("Seccomp:", StringComparison.Ordinal)),
    };

    /// <summary>Queues reads of a batch, with one wake-up for all. Returns false if io_uring is not available.</summary>
    public static bool TryStart(QueuedReads reads, ReadOnlySpan<(int Index, NativeFileReader File)> parts)
    {
        if (!s_isAllowed)
            return false;
        lock (s_gate)
        {
            if ((s_running ??= TryCreateLocked()) is not { } reader)
                return false;
            foreach ((int index, NativeFileReader file) in parts)
                s_waiting.Enqueue(new Request { Reads = reads, Index = index, File = file });
            if (reader._needsWake)
                _ = LinuxCalls.SetEvent(reader._event, 1);
            reader._needsWake = false;
            Monitor.Pulse(s_gate);
            return true;
        }
    }

    private static string? ReadStatus()
    {
        try
        {
            return File.ReadAllText("/proc/self/status");
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static IoUringReader? TryCreateLocked()
    {
        if (s_refusedAt != 0 && Stopwatch.GetElapsedTime(s_refusedAt) < s_refusalLife)
            return null;
        if (!SpareDescriptors.AreShort && IoUring.TryCreate(DepthMax + 1) is { } ring)
        {
            IoUringReader reader = new(ring, LinuxCalls.CreateEvent());
            if (reader._event >= 0 && ReaderThreads.TryStartThread("shardforge-io-uring", reader.Run))
            {
                Volatile.Write(ref s_refusedAt, 0);
                return reader;
            }

            reader.Close();
        }

        Volatile.Write(ref s_refusedAt, Stopwatch.GetTimestamp());
        return null;
    }

    private void Run()
    {
        while (TryTakeWaiting())
        {
            for (int index = 0; index < _newTags.Count; index++)
            {
                if (index > 0 && index % ReadsPerSubmission == 0)
                    _ring.Submit();
                Add(_newTags[index]);
            }

            if (_freeTags.Count == DepthMax)
                continue;
            if (!_isPolling)
                _ring.AddPoll(WakeTag, _event);
            _isPolling = true;
            if (!_ring.TrySubmitAndWait() || !TryTakeCompletions())
            {
                GiveUp();
                break;
            }
        }

        Close();
    }

    /// <returns>False if there has been no work for a while, and this reader is no longer the running one.</returns>
    private bool TryTakeWaiting()
    {
        _newTags.Clear();
        lock (s_gate)
        {
            _needsWake = false;
            while (_freeTags.Count == DepthMax && s_waiting.Count == 0)
            {
                if (Monitor.Wait(s_gate, ReaderThreads.IdleLife) || s_waiting.Count > 0)
                    continue;
                s_running = null;
                return false;
            }

            while (s_waiting.Count > 0 && _freeTags.TryPop(out int tag))
            {
                _inFlight[tag] = s_waiting.Dequeue();
                _newTags.Add(tag);
            }

            _needsWake = true;
            return true;
        }
    }

    private void Add(int tag)
    {
        ref Request request = ref _inFlight[tag];
        try
        {
            // The reference keeps the descriptor from being closed, and reused for another file, before the kernel has looked it up.
            request.File.Handle.DangerousAddRef(ref request.HoldsHandle);
            FileRead read = request.Reads[request.Index];
            (long offset, int bytes) = request.File.Align(read.Offset, read.Buffer.Length);
            request.Skipped = (int)(read.Offset - offset);
            request.Buffer = _buffers.Rent(tag, bytes);
            _ring.AddRead(tag, (int)request.File.Handle.DangerousGetHandle(), offset, request.Buffer, bytes);
        }
        catch (Exception error) when (error is ObjectDisposedException or OutOfMemoryException or OverflowException)
        {
            Complete(tag, result: -1);
        }
    }

    private bool TryTakeCompletions()
    {
        while (_ring.TryTake(out int tag, out int result))
        {
            if (tag != WakeTag)
            {
                Complete(tag, result);
                continue;
            }

            if (result < 0)
                return false;
            _ = LinuxCalls.ResetEvent(_event, out _);
            _isPolling = false;
        }

        return true;
    }

    private void Complete(int tag, int result)
    {
        Request request = _inFlight[tag];
        _inFlight[tag] = default;
        _freeTags.Push(tag);
        Span<byte> target = request.Reads[request.Index].Buffer.Span;
        bool isWhole = (long)result - request.Skipped >= target.Length;
        if (isWhole)
            new ReadOnlySpan<byte>(request.Buffer + request.Skipped, target.Length).CopyTo(target);
        _buffers.Return(tag, request.Buffer);
        if (request.HoldsHandle)
            request.File.Handle.DangerousRelease();
        if (isWhole)
            request.Reads.Complete(request.Index, target.Length);
        else
            ReaderThreads.Start(request.Reads, request.Index);
    }

    /// <summary>Hands all reads to the reader threads, after the ring has failed.</summary>
    private void GiveUp()
    {
        _hasGivenUp = true;
        lock (s_gate)
        {
            s_running = null;
            Volatile.Write(ref s_refusedAt, Stopwatch.GetTimestamp());
            while (s_waiting.TryDequeue(out Request request))
                ReaderThreads.Start(request.Reads, request.Index);
        }

        for (int tag = 0; tag < DepthMax; tag++)
        {
            if (_inFlight[tag].Reads is null)
                continue;

            // The kernel may still write into this buffer, so it is never freed or unmapped.
            _inFlight[tag].Buffer = null;
            Complete(tag, result: -1);
        }
    }

    private void Close()
    {
        _ring.Dispose();
        if (!_hasGivenUp)
            _buffers.Unmap();
        if (_event >= 0)
            _ = LinuxCalls.Close(_event);
    }

    private struct Request
    {
        public QueuedReads Reads;
        public NativeFileReader File;
        public byte* Buffer;
        public int Index;

        /// <summary>The bytes at the start of the buffer that were read only for alignment.</summary>
        public int Skipped;
        public bool HoldsHandle;
    }
}
