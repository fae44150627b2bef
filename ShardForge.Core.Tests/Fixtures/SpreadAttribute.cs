using NUnit.Framework.Interfaces;
using NUnit.Framework.Internal;

namespace ShardForge.Tests;

/// <summary>Makes the nodes of a test or fixture spread new tables over all shards, so that it takes the distributed paths.</summary>
/// <remarks><c>SHARDFORGE_SPREAD=1</c> does so for every test without the attribute.</remarks>
[AttributeUsage(AttributeTargets.Class | AttributeTargets.Method)]
public sealed class SpreadAttribute(bool isSpread = true) : PropertyAttribute(Name, isSpread ? 1 : 0)
{
    private const string Name = "Spread";

    public bool IsSpread => isSpread;

    public static bool AppliesToCurrentTest()
    {
        for (ITest? test = TestExecutionContext.CurrentContext.CurrentTest; test is not null; test = test.Parent)
        {
            if (test.Properties.Get(Name) is int value)
                return value == 1;
        }

        return Environment.GetEnvironmentVariable("SHARDFORGE_SPREAD") == "1";
    }

    /// <summary>Chooses for the nodes that the running test opens from now on.</summary>
    public static void SetForCurrentTest(bool isSpread) =>
        TestExecutionContext.CurrentContext.CurrentTest.Properties.Set(Name, isSpread ? 1 : 0);
}
