using System.Runtime.CompilerServices;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Transactions.Staging;

namespace ShardForge.Tests;

/// <summary>Connects the stages of SQL, as opening a node does, so that a test of an early stage can run first or alone.</summary>
[SetUpFixture]
public sealed class SqlWiring
{
    [OneTimeSetUp]
    public void Connect() => RuntimeHelpers.RunModuleConstructor(typeof(StageWiring).Module.ModuleHandle);

    [OneTimeSetUp]
    public void ChoosePlacement() => Homes.ColocatesByDefault = static () => !SpreadAttribute.AppliesToCurrentTest();

    /// <summary>With <c>SHARDFORGE_STAGING_BYTES=0</c>, every SQL transaction of every test stages its writes.</summary>
    [OneTimeSetUp]
    public void ChooseStaging() =>
        StagedOutcomes.DefaultBufferBytes = TestSettings.Number("SHARDFORGE_STAGING_BYTES", (int)StagedOutcomes.DefaultBufferBytes);
}
