using System.Data.Common;
using System.Reflection;
using System.Runtime.CompilerServices;
using System.Runtime.Loader;
using ShardForge.Sql;
using ShardForge.Tests.Architecture;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Hosting;

/// <summary>A plug-in that has used the database and disposed of it can be unloaded.</summary>
public sealed class PluginTests
{
    [Category("Slow")]
    [Test]
    [NonParallelizable]
    public async Task Load_context_is_collected_after_keys_and_SQL_were_used()
    {
        // Applications that read settings have the binder, and the library then registers its converters.
        Assembly.Load("Microsoft.Extensions.Configuration.Binder");
        using TempFolder folder = new();
        WeakReference context = RunInPlugin(folder);

        await TestData.UntilAsync(() =>
        {
            GC.Collect();
            GC.WaitForPendingFinalizers();
            return !context.IsAlive;
        }, "the load context is collected");
    }

    [MethodImpl(MethodImplOptions.NoInlining)]
    private static WeakReference RunInPlugin(string folder)
    {
        AssemblyLoadContext context = new("plug-in", isCollectible: true);
        foreach (Assembly assembly in Library.Assemblies)
            context.LoadFromAssemblyPath(assembly.Location);
        context.LoadFromAssemblyPath(typeof(PluginTests).Assembly.Location).GetType(typeof(PluginTests).FullName!)!
            .GetMethod(nameof(UseDatabase), BindingFlags.NonPublic | BindingFlags.Static)!.Invoke(null, [folder]);
        context.Unload();
        return new WeakReference(context);
    }

    private static void UseDatabase(string folder) => Task.Run(async () =>
    {
        Type[] ofEachAssembly = [typeof(ShardForgeCluster), typeof(ShardForgeConnection), typeof(ShardForgeTransaction), typeof(KeyRange)];
        Assert.That(ofEachAssembly.Select(static type => type.Assembly.IsCollectible), Is.All.True);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { DataDirectory = folder, ShardCount = 2, OperationTimeout = TimeSpan.FromHours(1) });
        await node.PutAsync("a", "b");
        await using DbCommand command = node.Sql.CreateCommand(
            "create table t (a int primary key, b text); insert into t values (1, 'x'); update t set b = 'y' where b ~ 'x'; table t");
        await command.ExecuteNonQueryAsync();
    }).GetAwaiter().GetResult();
}
