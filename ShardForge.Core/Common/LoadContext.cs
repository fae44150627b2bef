using System.Runtime.Loader;

namespace ShardForge.Common;

/// <summary>Lets a plug-in that carries this library be unloaded.</summary>
internal static class LoadContext
{
    public static bool IsCollectible { get; } = typeof(LoadContext).Assembly.IsCollectible;

    /// <summary>For a static object that the runtime lists process-wide, such as a meter. The list would keep the plug-in alive.</summary>
    public static T DisposeOnUnload<T>(T item) where T : IDisposable
    {
        if (IsCollectible)
            AssemblyLoadContext.GetLoadContext(typeof(LoadContext).Assembly)!.Unloading += _ => item.Dispose();
        return item;
    }
}
