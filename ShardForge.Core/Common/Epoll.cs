using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>Linux's edge-triggered wait for readable sockets, which another thread can interrupt. One thread waits at a time.</summary>
internal sealed partial class Epoll : IDisposable
{
    public const int EventsMax = 256;
    private const int CloseOnExec = 0x80000, NonBlocking = 0x800, OfThread = 1;
    private const int AddOperation = 1, RemoveOperation = 2;
    private const uint Readable = 0x1, Failed = 0x8, HungUp = 0x10, PeerClosed = 0x2000, EdgeTriggered = 1u << 31;

    // An event is | flags 4 | id 8 |. Only x64 has no padding between the two.
    private static readonly int s_idAt = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 4 : 8;

    private readonly SafeFileHandle _epoll = new(Create(CloseOnExec), ownsHandle: true);
    private readonly SafeFileHandle _interrupts = new(CreateCounter(0, CloseOnExec | NonBlocking), ownsHandle: true);
    private readonly byte[] _events = new byte[EventsMax * (s_idAt + sizeof(long))];

    private Epoll()
    {
    }

    public static bool IsSupported { get; } =
        OperatingSystem.IsLinux() && RuntimeInformation.ProcessArchitecture is Architecture.X64 or Architecture.Arm64;

    /// <returns>Null if the process has too few file descriptors.</returns>
    public static Epoll? TryCreate()
    {
        Epoll epoll = new();
        if (!epoll._epoll.IsInvalid && !epoll._interrupts.IsInvalid && epoll.TryAdd(epoll._interrupts, id: 0))
            return epoll;
        epoll.Dispose();
        return null;
    }

    /// <summary>Returns the CPU time that the calling thread has used, and the number of blocks that it has read from a disk.</summary>
    public static (TimeSpan Cpu, long Blocks) ReadThreadUsage()
    {
        Span<long> usage = stackalloc long[18];
        return GetUsage(OfThread, usage) != 0 ? default
            : (TimeSpan.FromSeconds(usage[0] + usage[2], microseconds: usage[1] + usage[3]), usage[11]);
    }

    /// <summary>Watches a socket until it is closed. The id 0 stands for <see cref="Interrupt"/>.</summary>
    public bool TryAdd(SafeHandle socket, long id)
    {
        Span<byte> wanted = stackalloc byte[16];
        MemoryMarshal.Write(wanted, Readable | PeerClosed | EdgeTriggered);
        MemoryMarshal.Write(wanted[s_idAt..], id);
        return TryControl(AddOperation, socket, wanted);
    }

    public void Remove(SafeHandle socket) => TryControl(RemoveOperation, socket, stackalloc byte[16]);

    /// <returns>The number of events for <see cref="EventAt"/>, which may be zero even after a wait.</returns>
    public int Wait(int milliseconds) => Math.Max(0, Wait(_epoll, _events, EventsMax, milliseconds));

    public (long Id, bool HasEnded) EventAt(int index)
    {
        ReadOnlySpan<byte> found = _events.AsSpan(index * (s_idAt + sizeof(long)));
        return (MemoryMarshal.Read<long>(found[s_idAt..]), (MemoryMarshal.Read<uint>(found) & (Failed | HungUp | PeerClosed)) != 0);
    }

    /// <summary>Ends the present or the next wait.</summary>
    public void Interrupt()
    {
        try
        {
            _ = AddToCounter(_interrupts, 1);
        }
        catch (ObjectDisposedException)
        {
            // Nobody waits any more.
        }
    }

    public void Dispose()
    {
        _interrupts.Dispose();
        _epoll.Dispose();
    }

    private bool TryControl(int operation, SafeHandle socket, ReadOnlySpan<byte> wanted)
    {
        try
        {
            return Control(_epoll, operation, socket, wanted) == 0;
        }
        catch (ObjectDisposedException)
        {
            // The socket was closed, which removes it from every epoll.
            return false;
        }
    }

    [LibraryImport("libc", EntryPoint = "epoll_create1")]
    private static partial int Create(int flags);

    [LibraryImport("libc", EntryPoint = "epoll_ctl")]
    private static partial int Control(SafeHandle epoll, int operation, SafeHandle file, ReadOnlySpan<byte> wanted);

    [LibraryImport("libc", EntryPoint = "epoll_wait")]
    private static partial int Wait(SafeHandle epoll, Span<byte> events, int count, int milliseconds);

    [LibraryImport("libc", EntryPoint = "eventfd")]
    private static partial int CreateCounter(uint value, int flags);

    [LibraryImport("libc", EntryPoint = "eventfd_write")]
    private static partial int AddToCounter(SafeHandle counter, ulong value);

    [LibraryImport("libc", EntryPoint = "getrusage")]
    private static partial int GetUsage(int who, Span<long> usage);
}
