using System.Reflection;

namespace ShardForge.Tests.Architecture;

/// <summary>
/// Rules of the protocol can be switched off only where tests show what each of them prevents: in builds with the symbol RULE_SWITCHES.
/// </summary>
public sealed class RuleTests
{
    /// <summary>A build without the symbol has each rule as a constant, and no code that would run without it.</summary>
    [TestCase("ShardForge.Replication")]
    [TestCase("ShardForge.Transactions")]
    public void A_rule_is_a_switch_or_a_constant_and_never_both(string layer)
    {
        Assembly assembly = typeof(ShardForgeTransaction).Assembly;
        Type? switches = assembly.GetType($"{layer}.{layer.Split('.')[1].TrimEnd('s')}Rules"), constants = assembly.GetType($"{layer}.Rules");
#if RULE_SWITCHES
        Assert.That(switches, Is.Not.Null);
        Assert.That(constants, Is.Null);
#else
        Assert.That(switches, Is.Null);
        Assert.That(
            constants!.GetFields(),
            Is.Not.Empty.And.All.Matches<FieldInfo>(static rule => rule!.IsLiteral && true.Equals(rule.GetRawConstantValue())));
#endif
    }
}
