using System.Reflection;
using ShardForge.Tests.Architecture;

namespace ShardForge.Tests.Surface;

/// <summary>A program that was compiled against a release looks for every public type in ShardForge.Core.dll.</summary>
public sealed class TypeForwardTests
{
    [Test]
    public void Every_public_type_of_the_inner_assemblies_is_forwarded()
    {
        Assembly core = typeof(ShardForgeCluster).Assembly;
        Type[] inner = [.. Library.Assemblies.Except([core]).SelectMany(static assembly => assembly.GetExportedTypes())];

        Assert.That(inner, Does.Contain(typeof(ShardForgeTransaction)));
        Assert.That(inner.Except(core.GetForwardedTypes()), Is.Empty, "add these to TypeForwards.cs");
    }
}
