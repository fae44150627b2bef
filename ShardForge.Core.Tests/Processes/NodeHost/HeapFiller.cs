using System.Runtime.CompilerServices;

namespace ShardForge.Tests.Processes;

/// <summary>A request that reads far too much into a list, gets <see cref="OutOfMemoryException"/>, and frees the list.</summary>
internal static class HeapFiller
{
    private static volatile bool s_isEnding;

    /// <summary>Makes an unhandled exception wait for memory, so that it can say where it came from.</summary>
    public static void ReportCrashes() => AppDomain.CurrentDomain.UnhandledException += static (_, crash) =>
    {
        s_isEnding = true;
        Thread.Sleep(1_000);
        Console.Error.WriteLine($"ended by {Thread.CurrentThread.Name}: {crash.ExceptionObject}");
    };

    public static void Run()
    {
        try
        {
            Fill();
        }
        catch (OutOfMemoryException)
        {
            // The list is garbage now.
        }
    }

    [MethodImpl(MethodImplOptions.NoInlining)]
    private static void Fill()
    {
        for (LinkedList<byte[]> rows = new(); !s_isEnding;)
            rows.AddLast(new byte[200]);
    }
}
