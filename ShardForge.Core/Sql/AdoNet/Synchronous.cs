using ShardForge.Common;

namespace ShardForge.Sql;

/// <summary>Blocks on asynchronous work, for the synchronous members of ADO.NET.</summary>
internal static class Synchronous
{
    public static void Run(Func<Task> work) => Blocking.Run(async () =>
    {
        await work().ConfigureAwait(false);
        return true;
    });

    public static T Run<T>(Func<Task<T>> work) => Blocking.Run(work);
}
