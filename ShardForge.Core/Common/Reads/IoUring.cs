using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>
/// One io_uring instance: the submission and completion queues that this process shares with the kernel. Not thread-safe.
/// </summary>
/// <remarks>
/// The layouts are those of <c>linux/io_uring.h</c>, in the machine's byte order.
/// <code>
/// parameters  30 words: 0 submission entries, 1 completion entries, 5 features, and the offsets in the ring's memory of
///             10 submission head, 11 its tail, 12 its mask, 16 its index array, 20 completion head, 21 its tail, 22 its mask, 25 entries
/// submission  | operation 1 | 0 3 | descriptor 4 | file offset 8 | address 8 | length 4 | poll events 4 | tag 8 | 0 24 |
/// completion  | tag 8 | result 4 | flags 4 |
/// </code>
/// A side publishes entries by storing its tail with release semantics, and the other side loads that tail with acquire semantics.
/// </remarks>
internal sealed unsafe class IoUring : IDisposable
{
    private const int SubmissionBytes = 64, CompletionBytes = 16, ParameterWords = 30;
    private const long SubmissionsAt = 0x1000_0000;
    private const byte PollOperation = 6, ReadOperation = 22;

    // IORING_FEAT_SINGLE_MMAP, and IORING_FEAT_RW_CUR_POS, which came with the read operation in Linux 5.6.
    private const uint NeededFeatures = 1 | 8;

    private readonly int _descriptor;
    private readonly nuint _ringBytes, _submissionBytes;
    private readonly byte* _ring, _submissions;
    private readonly uint[] _parameters;

    private IoUring(int descriptor, uint[] parameters)
    {
        _descriptor = descriptor;
        _parameters = parameters;
        _ringBytes = Math.Max(parameters[16] + (parameters[0] * sizeof(uint)), parameters[25] + (parameters[1] * CompletionBytes));
        _submissionBytes = parameters[0] * SubmissionBytes;
        _ring = LinuxCalls.Map(descriptor, _ringBytes, 0);
        _submissions = LinuxCalls.Map(descriptor, _submissionBytes, SubmissionsAt);
    }

    private ref uint SubmissionHead => ref Word(10);

    private ref uint SubmissionTail => ref Word(11);

    private ref uint CompletionHead => ref Word(20);

    private ref uint CompletionTail => ref Word(21);

    private int Queued => (int)(SubmissionTail - Volatile.Read(ref SubmissionHead));

    /// <summary>Creates a ring for up to this many operations in flight. Returns null if the kernel refuses or is too old.</summary>
    public static IoUring? TryCreate(int entries)
    {
        uint[] parameters = new uint[ParameterWords];
        int descriptor;
        fixed (uint* first = parameters)
            descriptor = LinuxCalls.SetUpRing(entries, first);
        if (descriptor < 0)
            return null;
        IoUring ring = new(descriptor, parameters);
        if ((parameters[5] & NeededFeatures) == NeededFeatures && ring._ring != null && ring._submissions != null)
            return ring;
        ring.Dispose();
        return null;
    }

    /// <summary>Queues a read. The buffer must stay allocated until the completion with this tag has been taken.</summary>
    public void AddRead(int tag, int file, long offset, byte* buffer, int bytes) => Add(ReadOperation, tag, file, offset, buffer, bytes, 0);

    /// <summary>Queues an operation that completes when a descriptor becomes readable (<c>POLLIN</c>).</summary>
    public void AddPoll(int tag, int descriptor) => Add(PollOperation, tag, descriptor, 0, null, 0, events: 1);

    /// <summary>Submits the queued operations without waiting. After an error they stay queued for the next call.</summary>
    public void Submit() => _ = LinuxCalls.EnterRing(_descriptor, Queued, waits: false);

    /// <summary>
    /// Submits the queued operations and waits for a completion. It may return early. False means that the ring is unusable.
    /// </summary>
    public bool TrySubmitAndWait()
    {
        if (LinuxCalls.EnterRing(_descriptor, Queued, waits: true) >= 0)
            return true;
        int error = Marshal.GetLastPInvokeError();
        if (error is LinuxCalls.TryAgain or LinuxCalls.Busy)
            Thread.Sleep(1);
        return error is LinuxCalls.Interrupted or LinuxCalls.TryAgain or LinuxCalls.Busy;
    }

    /// <summary>Takes the next completion, if there is one. Its result is a number of bytes, or a negated error number.</summary>
    public bool TryTake(out int tag, out int result)
    {
        uint head = CompletionHead;
        (tag, result) = (0, 0);
        if (head == Volatile.Read(ref CompletionTail))
            return false;
        byte* completion = _ring + _parameters[25] + ((head & Word(22)) * CompletionBytes);
        (tag, result) = ((int)*(long*)completion, *(int*)(completion + 8));
        Volatile.Write(ref CompletionHead, head + 1);
        return true;
    }

    public void Dispose()
    {
        if (_ring != null)
            _ = LinuxCalls.Unmap(_ring, _ringBytes);
        if (_submissions != null)
            _ = LinuxCalls.Unmap(_submissions, _submissionBytes);
        _ = LinuxCalls.Close(_descriptor);
    }

    private ref uint Word(int parameter) => ref *(uint*)(_ring + _parameters[parameter]);

    private void Add(byte operation, int tag, int descriptor, long offset, byte* buffer, int bytes, int events)
    {
        uint tail = SubmissionTail, index = tail & Word(12);
        byte* submission = _submissions + (index * SubmissionBytes);
        NativeMemory.Clear(submission, SubmissionBytes);
        submission[0] = operation;
        *(int*)(submission + 4) = descriptor;
        *(long*)(submission + 8) = offset;
        *(byte**)(submission + 16) = buffer;
        *(int*)(submission + 24) = bytes;
        *(int*)(submission + 28) = events;
        *(long*)(submission + 32) = tag;
        ((uint*)(_ring + _parameters[16]))[index] = index;
        Volatile.Write(ref SubmissionTail, tail + 1);
    }
}
