namespace ShardForge.Common;

/// <summary>The native buffers of an io_uring's reads: one slot for each tag, in a huge page. Not thread-safe.</summary>
/// <remarks>
/// A block of 4 KiB that is widened to whole sectors takes two ordinary pages, which the kernel pins one by one and gives to the device as
/// two segments. In a huge page it is one segment. If the system has no huge page to give, the slots are ordinary memory.
/// </remarks>
internal sealed unsafe class RingBuffers
{
    public const int Slots = HugePageBytes / SlotBytes;

    private const int HugePageBytes = 2 * 1024 * 1024, SlotBytes = 8 * 1024;

    // Twice the size is mapped, so that an aligned huge page lies inside. The rest is never touched.
    private const int MappedBytes = 2 * HugePageBytes;

    private readonly byte* _mapped = LinuxCalls.MapAnonymous(MappedBytes), _first;

    public RingBuffers()
    {
        _first = (byte*)(((nint)_mapped + HugePageBytes - 1) & -HugePageBytes);
        if (_first != null)
            LinuxCalls.AskForHugePages(_first, HugePageBytes);
    }

    /// <summary>Returns the slot of a tag, or new memory for a read that does not fit into it.</summary>
    public byte* Rent(int tag, int bytes) =>
        _first != null && bytes <= SlotBytes ? _first + (tag * SlotBytes) : NativeFileReader.Allocate(bytes);

    /// <summary>Takes back the buffer of a tag, or null.</summary>
    public void Return(int tag, byte* buffer)
    {
        if (_first == null || buffer != _first + (tag * SlotBytes))
            NativeHeap.FreeAligned(buffer);
    }

    /// <summary>Frees the slots. No read may be in flight.</summary>
    public void Unmap()
    {
        if (_mapped != null)
            _ = LinuxCalls.Unmap(_mapped, MappedBytes);
    }
}
