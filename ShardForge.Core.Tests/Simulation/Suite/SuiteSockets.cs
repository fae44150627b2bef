using System.Collections;
using System.Net.Sockets;
using System.Reflection;
using System.Runtime.InteropServices;

namespace ShardForge.Tests.Simulation;

/// <summary>Lets a test use real sockets on the loopback interface in virtual time. These hooks apply only to tests.</summary>
/// <remarks>
/// The kernel delivers such bytes before the call that sends them returns. So no socket may block, and the scheduler asks for their events
/// before it picks the next one of its own, in place of the runtime's thread.
/// </remarks>
internal static unsafe partial class SuiteSockets
{
    private const string Sockets = "System.Net.Sockets", Engine = Sockets + ".SocketAsyncEngine", Context = Sockets + ".SocketAsyncContext";
    private const BindingFlags Any = BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance;
    private const int ReadAndWrite = 3, Add = 1, NonBlocking = 0x5421, Tcp = 6, NoDelay = 1;     // EPOLL_CTL_ADD, FIONBIO
    private const uint Edges = 0x8000_2005;     // EPOLLET | EPOLLRDHUP | EPOLLOUT | EPOLLIN

    private static readonly Type s_context = typeof(Socket).Assembly.GetType(Context, throwOnError: true)!;
    private static readonly MethodInfo s_handleEvents = s_context.GetMethod("HandleEvents", Any)!;
    private static readonly List<(object Context, SimulatedProcess Process)> s_open = [];
    private static int s_epoll = -1;

    public static void Reset()
    {
        _ = Close(s_epoll);
        s_epoll = CreateEpoll(0);
        s_open.Clear();
    }

    /// <summary>Schedules the work of the sockets on which something has happened.</summary>
    public static void Poll()
    {
        for (EpollEvent ready; s_open.Count > 0 && Wait(s_epoll, &ready, countMax: 1, milliseconds: 0) == 1;)
        {
            (object context, SimulatedProcess process) = s_open[(int)ready.Data];
            Scheduler.ScheduleSoon(new(process, EventKind.Action, () =>
            {
                s_handleEvents.Invoke(context, [Enum.ToObject(s_handleEvents.GetParameters()[0].ParameterType, ReadAndWrite)]);
            }));
            Scheduler.Wake(s_open, wakesAll: true);
        }
    }

    [Hook(Engine, "CreateEngines", Sockets)]
    public static object StartNoThread() => Array.CreateInstance(typeof(Socket).Assembly.GetType(Engine, throwOnError: true)!, 0);

    // A thread that polls a socket notices that it is closed.
    [Hook(Engine, "UnregisterSocket", Sockets)]
    public static void Unregister(object context) => Scheduler.Wake(s_open, wakesAll: true);

    [Hook(Context, "get_IsRegistered", Sockets)]
    public static bool IsRegistered(object context) => true;

    // Nagle's algorithm would hold bytes back in real time.
    [Hook(Context, ".ctor", Sockets, Kind = HookKind.Observes)]
    public static void Register(object context, SafeSocketHandle handle)
    {
        (int socket, int yes) = ((int)handle.DangerousGetHandle(), 1);
        EpollEvent wanted = new(Edges, s_open.Count);
        _ = SetOption(socket, Tcp, NoDelay, &yes, sizeof(int));
        _ = Control(socket, NonBlocking, &yes);
        _ = ControlEpoll(s_epoll, Add, socket, &wanted);
        s_context.GetField("_isHandleNonBlocking", Any)!.SetValue(context, true);
        s_open.Add((context, Scheduler.Current.Process));
    }

    [Hook(typeof(Socket), nameof(Socket.Poll), Kind = HookKind.Wraps)]
    public static bool PollSocket(Socket socket, int microseconds, SelectMode mode) =>
        Until([socket], microseconds, () => HookAttribute.Original(socket).Poll(0, mode));

    [Hook(typeof(Socket), nameof(Socket.Select), Kind = HookKind.Wraps)]
    public static void SelectSockets(IList? read, IList? write, IList? error, int microseconds)
    {
        (IList List, Socket[] Given)[] all = [.. new[] { read, write, error }.OfType<IList>()
            .Select(static each => (each, each.Cast<Socket>().ToArray()))];
        _ = Until([.. all.SelectMany(static each => each.Given)], microseconds, () =>
        {
            foreach ((IList list, Socket[] given) in all)
            {
                list.Clear();
                Array.ForEach(given, each => list.Add(each));
            }

            Socket.Select(HookAttribute.Original(read), write, error, 0);
            return Array.Exists(all, static each => each.List.Count > 0);
        });
    }

    private static bool Until(Socket[] sockets, int microseconds, Func<bool> isReady)
    {
        TimeSpan end = Scheduler.Now + TimeSpan.FromMicroseconds(microseconds);
        while (!isReady())
        {
            if (microseconds >= 0 && Scheduler.Now >= end)
                return false;
            foreach (Socket socket in sockets)
                _ = typeof(SafeSocketHandle).GetProperty("AsyncContext", Any)!.GetValue(socket.SafeHandle);
            Scheduler.Wait(s_open, microseconds < 0 ? Timeout.InfiniteTimeSpan : end - Scheduler.Now);
        }

        return true;
    }

    [LibraryImport("libc", EntryPoint = "epoll_create1")]
    private static partial int CreateEpoll(int flags);

    [LibraryImport("libc", EntryPoint = "epoll_ctl")]
    private static partial int ControlEpoll(int epoll, int operation, int socket, EpollEvent* wanted);

    [LibraryImport("libc", EntryPoint = "epoll_wait")]
    private static partial int Wait(int epoll, EpollEvent* ready, int countMax, int milliseconds);

    [LibraryImport("libc", EntryPoint = "setsockopt")]
    private static partial int SetOption(int socket, int level, int name, int* value, int length);

    [LibraryImport("libc", EntryPoint = "ioctl")]
    private static partial int Control(int socket, nuint request, int* value);

    [LibraryImport("libc", EntryPoint = "close")]
    private static partial int Close(int descriptor);

    [StructLayout(LayoutKind.Sequential, Pack = 4)]
    private readonly record struct EpollEvent(uint Events, long Data);
}
