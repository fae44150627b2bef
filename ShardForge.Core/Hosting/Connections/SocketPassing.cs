using System.ComponentModel;
using System.Net.Sockets;
using System.Runtime.InteropServices;

namespace ShardForge.Hosting.Connections;

/// <summary>Passes an open socket to another process over a Unix socket, and tells which process is at the other end of one.</summary>
/// <remarks>
/// A message is one byte. On Linux and macOS the descriptor travels with it (<c>SCM_RIGHTS</c> in unix(7)). On Windows the byte is followed
/// by the result of <c>WSADuplicateSocket</c>.
/// </remarks>
internal static unsafe partial class SocketPassing
{
    private const int Rights = 1, CloseOnExecOfLinux = 0x4000_0000, SetCloseOnExecOfMac = 0x2000_6601;
    private const int PeerCredentialsOfLinux = 17, PeerIdOfMac = 2, PeerIdOfWindows = 0x5800_0100;
    private const int ProtocolInformationBytes = 628, ControlWords = 6;

    private static int SocketLevel => OperatingSystem.IsLinux() ? 1 : 0xFFFF;

    // A control message is | length | level | type | descriptor |, in words of 32 bits. On Linux the length is as wide as a pointer.
    private static int DescriptorAt => OperatingSystem.IsLinux() ? 2 + (nint.Size / sizeof(int)) : 3;

    /// <summary>Returns the id of the peer's process, or 0 if the system does not tell, as for a process in another container.</summary>
    public static int PeerOf(Socket socket)
    {
        byte[] answer = new byte[3 * sizeof(int)];
        try
        {
            _ = OperatingSystem.IsWindows() ? socket.IOControl(PeerIdOfWindows, optionInValue: null, answer)
                : OperatingSystem.IsLinux() ? socket.GetRawSocketOption(SocketLevel, PeerCredentialsOfLinux, answer)
                : socket.GetRawSocketOption(optionLevel: 0, PeerIdOfMac, answer.AsSpan(0, sizeof(int)));
            return BitConverter.ToInt32(answer);
        }
        catch (SocketException)
        {
            return 0;
        }
    }

    /// <summary>Sends a copy of a socket. The sender's own stays open.</summary>
    /// <exception cref="Win32Exception">Nothing was sent.</exception>
    public static void Send(Socket channel, Socket passed, TimeSpan patience)
    {
        if (OperatingSystem.IsWindows())
        {
            byte[] bytes = new byte[1 + ProtocolInformationBytes];
            if (DuplicateSocket(passed.SafeHandle, PeerOf(channel), bytes.AsSpan(1)) != 0)
                throw new Win32Exception(Marshal.GetLastPInvokeError());
            channel.Send(bytes);
        }
        else
        {
            byte content = 0;
            Buffer data = new(&content, 1);
            int* control = stackalloc int[ControlWords];
            new Span<int>(control, ControlWords).Clear();
            control[0] = (DescriptorAt + 1) * sizeof(int);
            (control[DescriptorAt - 2], control[DescriptorAt - 1], control[DescriptorAt]) = (SocketLevel, Rights, (int)passed.Handle);
            Message message = new() { Data = &data, DataCount = 1, Control = control, ControlBytes = (nuint)control[0] };
            if (SendMessage((int)channel.Handle, &message, flags: 0) < 0)
                throw new Win32Exception(Marshal.GetLastPInvokeError());
        }

        // Only Linux keeps a socket reliably that is in flight and open nowhere. The receiver closes the channel once it has its copy.
        if (!OperatingSystem.IsLinux())
            channel.Poll(patience, SelectMode.SelectRead);
    }

    /// <summary>Receives a message, and the socket that came with it, if any.</summary>
    /// <returns>False if the channel has ended, or no message arrived in time.</returns>
    public static bool TryReceive(Socket channel, TimeSpan patience, out Socket? passed)
    {
        passed = null;
        if (!channel.Poll(patience, SelectMode.SelectRead))
            return false;
        if (OperatingSystem.IsWindows())
        {
            byte[] bytes = new byte[1 + ProtocolInformationBytes];
            int count = channel.Receive(bytes, SocketFlags.None, out _);       // a sender that was killed resets the channel
            if (count == bytes.Length)
                passed = OpenOnWindows(bytes.AsSpan(1));
            return count > 0;
        }

        byte content = 0;
        Buffer data = new(&content, 1);
        int* control = stackalloc int[ControlWords];
        Message message = new() { Data = &data, DataCount = 1, Control = control, ControlBytes = (nuint)(DescriptorAt + 1) * sizeof(int) };
        if (ReceiveMessage((int)channel.Handle, &message, OperatingSystem.IsLinux() ? CloseOnExecOfLinux : 0) <= 0)
            return false;
        if ((uint)message.ControlBytes < (DescriptorAt + 1) * sizeof(int))
            return true;
        if (!OperatingSystem.IsLinux())
            _ = Control(control[DescriptorAt], SetCloseOnExecOfMac);
        passed = new Socket(new SafeSocketHandle(control[DescriptorAt], ownsHandle: true));
        return true;
    }

    // The constructor that takes a SocketInformation refuses every family but IPv4 and IPv6.
    private static Socket OpenOnWindows(ReadOnlySpan<byte> information)
    {
        const int FromInformation = -1;
        const uint Overlapped = 1, Inherited = 1;
        nint opened = OpenSocket(FromInformation, FromInformation, FromInformation, information, group: 0, Overlapped);
        if (opened == -1)
            throw new SocketException(Marshal.GetLastPInvokeError());

        // A child process would keep the socket open. WSA_FLAG_NO_HANDLE_INHERIT has no effect on a duplicate.
        _ = SetHandleFlags(opened, Inherited, flags: 0);
        return new Socket(new SafeSocketHandle(opened, ownsHandle: true));
    }

    [LibraryImport("libc", EntryPoint = "sendmsg", SetLastError = true)]
    private static partial nint SendMessage(int socket, Message* message, int flags);

    [LibraryImport("libc", EntryPoint = "recvmsg")]
    private static partial nint ReceiveMessage(int socket, Message* message, int flags);

    [LibraryImport("libc", EntryPoint = "ioctl")]
    private static partial int Control(int descriptor, nuint request);

    [LibraryImport("ws2_32", EntryPoint = "WSADuplicateSocketW", SetLastError = true)]
    private static partial int DuplicateSocket(SafeHandle socket, int process, Span<byte> information);

    [LibraryImport("ws2_32", EntryPoint = "WSASocketW", SetLastError = true)]
    private static partial nint OpenSocket(int family, int type, int protocol, ReadOnlySpan<byte> information, uint group, uint flags);

    [LibraryImport("kernel32", EntryPoint = "SetHandleInformation")]
    private static partial int SetHandleFlags(nint handle, uint mask, uint flags);

    /// <summary><c>struct iovec</c>.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private readonly struct Buffer(byte* start, nuint length)
    {
        public readonly byte* Start = start;
        public readonly nuint Length = length;
    }

    /// <summary><c>struct msghdr</c>. Where musl and macOS have a count of 32 bits, it is the lower half of the one here.</summary>
    [StructLayout(LayoutKind.Sequential)]
    private struct Message
    {
        public nint Name;
        public int NameBytes;
        public Buffer* Data;
        public nuint DataCount;
        public int* Control;
        public nuint ControlBytes;
        public int Flags;
    }
}
