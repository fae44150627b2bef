namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>
/// Makes schedules in which a REPEATABLE READ transaction reuses keys that another session has freed, and then sees two rows with one key.
/// </summary>
internal static class ReusedKeySchedules
{
    public static List<Step> Generate(int seed)
    {
        Random random = new(seed);
        int amount = 90;
        List<Step> steps =
            [new(0, "begin isolation level repeatable read", StepKind.Begin) { Level = Step.RepeatableRead }, new(0, "table archive")];
        foreach (int id in (int[])[1, 2])
        {
            steps.Add(new Step(1, Pick($"delete from stock where id = {id}", $"delete from stock where id = {id}",
                $"update stock set id = {id + 6} where id = {id}", $"update stock set code = {id} where id = {id}")));
        }

        for (int i = 0; i < 6; i++)
        {
            // A failed statement is rolled back, so that the schedule goes on.
            steps.Add(new Step(0, "savepoint s", StepKind.Savepoint));
            steps.Add(new Step(0, i < 2 || random.Next(3) == 0 ? Reuse() : Change()));
            steps.AddRange(Enumerable.Range(0, 3).Select(_ => new Step(0, Read())));
            steps.Add(random.Next(4) == 0 ? new Step(0, "rollback to s", StepKind.RollbackToSavepoint) : new Step(0, "savepoint s"));
            steps.Add(new Step(0, "rollback to s", StepKind.RollbackToSavepoint));
        }

        return steps;

        string Pick(params string[] choices) => choices[random.Next(choices.Length)];

        string Id() => Pick("1", "1", "2", "2", "3", "5");

        string Row() => $"({Id()}, {Pick("10", "20", "50", "null")}, {random.Next(2)}, {amount += 3})";

        string Reuse() => Pick($"insert into stock values {Row()}", $"insert into stock values {Row()}",
            $"update stock set id = {Id()}, n = {amount += 3} where id = 4", $"update stock set code = {Id()}0 where id = 3");

        string Condition() => Pick($"id = {Id()}", $"id in (1, {Id()})", $"id <= {Id()}", $"code = {Id()}0", "code < 25", "code is null",
            $"grp = {random.Next(2)}", "true", string.Join(" or ", Enumerable.Range(0, 9).Select(i => $"id = {i} or code = {i}0")));

        string Filter() => $"({Condition()}){Pick("", " and n <> 100")}";

        string Change() => Pick($"update stock set grp = 1 - grp where {Filter()} returning id, n",
            $"delete from stock where {Filter()} returning id, n", $"select id, n from stock where {Filter()} for update");

        string Read()
        {
            string order = Pick("id", "id desc", "code", "code desc", "grp, id");
            return Pick($"select * from stock where {Filter()}", $"select id, grp from stock where {Filter()}",
                $"select count(*), sum(n), min(id), max(code) from stock where {Filter()}", "select id, count(*) from stock group by id",
                $"select array(select n from stock where {Filter()} order by {order}, n{Pick("", " desc")} limit {Id()})",
                $"select array(select grp from stock order by id, n{Pick("", " desc")})",
                $"select i, (select sum(n) from stock where {Pick("id = i", "code = i * 10", "grp = i")}) from generate_series(0, 40) i");
        }
    }
}
