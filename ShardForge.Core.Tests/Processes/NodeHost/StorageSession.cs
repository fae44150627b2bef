using System.Globalization;
using ShardForge.Storage;
using ShardForge.Tests.Storage.Lsm;

namespace ShardForge.Tests.Processes;

/// <summary>A standalone engine in its own process that writes until it is killed: <c>storage {directory} {style} {log}</c>.</summary>
/// <remarks>
/// It prints <c>try {number} .</c> before and <c>ack {number} .</c> after every few writes. All writes up to the last acknowledged one must
/// survive the process. Without a write-ahead log, as inside a node, only flushed writes are acknowledged.
/// </remarks>
internal static class StorageSession
{
    private const int WritesPerLine = 10, WritesPerFlush = 1_500;

    public static async Task RunAsync(string[] arguments)
    {
        LsmOptions options = StorageLoad.Options(Enum.Parse<LsmCompactionStyle>(arguments[2]));
        bool hasLog = bool.Parse(arguments[3]);

        // An add-on engine has its default options, so small write buffers make it flush and compact.
        using StorageResources small = new(new StorageResourceOptions { WriteBufferBytes = 1024 * 1024 });
        IStorageEngineFactory? addOn = NodeArguments.Engine;
        await using IStorageEngine engine = await (addOn ?? StorageEngines.Lsm(options)).OpenAsync(
            new StorageEngineContext { Directory = arguments[1], WriteAheadLog = hasLog, Resources = addOn is null ? null : small });
        for (long number = StorageLoad.ReadCounter(engine) + 1; ; number++)
        {
            if (number % WritesPerLine == 0)
                await SayAsync("try", number + WritesPerLine);
            await engine.WriteAsync(StorageLoad.Write(number), number % 64 == 0 ? StorageDurability.Flushed : StorageDurability.Buffered);
            if (!hasLog && number % WritesPerFlush == 0)
                await engine.FlushAsync();
            if (number % (hasLog ? WritesPerLine : WritesPerFlush) == 0)
                await SayAsync("ack", number);
        }
    }

    private static async Task SayAsync(string word, long number)
    {
        await Console.Out.WriteLineAsync(string.Create(CultureInfo.InvariantCulture, $"{word} {number} ."));
        await Console.Out.FlushAsync();
    }
}
