using System.Runtime.Loader;

namespace ShardForge.Common;

/// <summary>Support for unloading the library from a collectible assembly load context, as a plug-in host does.</summary>
internal static class LoadContext
{
    public static bool IsCollectible { get; } = typeof(LoadContext).Assembly.IsCollectible;

    /// <summary>
    /// Disposes a static object when the context unloads. Needed for objects such as meters, which the runtime lists process-wide and which
    /// would keep the context alive.
    /// </summary>
    public static T DisposeOnUnload<T>(T item) where T : IDisposable
    {
        if (IsCollectible)
            AssemblyLoadContext.GetLoadContext(typeof(LoadContext).Assembly)!.Unloading += _ => item.Dispose();
        return item;
    }
}
