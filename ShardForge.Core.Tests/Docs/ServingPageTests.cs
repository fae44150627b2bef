using ShardForge.Metadata.Members;

namespace ShardForge.Tests.Docs;

/// <summary>The tables of docs/internals/serving.md are those of the code.</summary>
public sealed class ServingPageTests
{
    private static readonly ReferencePage s_page = new("../internals/serving.md");

    [Test]
    public void Every_state_is_described() => Assert.That(
        s_page.Rows("States").SelectMany(static row => ReferencePage.CodeIn(row[0])), Is.EqualTo(Enum.GetNames<ServingState>()));

    [Test]
    public void The_table_has_exactly_the_transitions_of_the_rules()
    {
        IEnumerable<string> documented = s_page.Rows("Transitions").SelectMany(static row =>
            ReferencePage.CodeIn(row[2]).Select(state => $"{row[0].Trim('`')}: {state} to {row[3].Trim('`')}"));
        IEnumerable<string> decided = Enum.GetValues<ServingFinding>().SelectMany(static finding => Enum.GetValues<ServingState>()
            .Where(state => ServingRules.Next(state, finding) != state)
            .Select(state => $"{finding}: {state} to {ServingRules.Next(state, finding)}"));
        Assert.That(documented, Is.EquivalentTo(decided));
    }
}
