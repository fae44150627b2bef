using System.Data.Common;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>TPC-C's five transactions (clause 2) in their mix, at READ COMMITTED, with one round trip for each statement.</summary>
/// <remarks>There are no keying or think times, and deliveries are not deferred, so the results are not comparable with tpmC.</remarks>
internal sealed class Tpcc(TpccData data)
{
    private const string OfCustomer = "where c_w_id = $1 and c_d_id = $2 and c_id = $3";

    private static readonly string[] s_stockOfDistrict = [.. Enumerable.Range(1, TpccData.Districts).Select(static district =>
        $"select s_quantity, s_data, s_dist_{district:00} from stock where s_w_id = $1 and s_i_id = $2 for update")];

    public IWorkload Workload => new ClientWorkload("tpcc", "tpcc", data.Load, Run, TpccData.Check);

    private static void Deliver(Client client, int w)
    {
        int carrier = client.Between(1, 10);
        for (int d = 1; d <= TpccData.Districts; d++)
        {
            if (client.Query("select no_o_id from new_order where no_w_id = $1 and no_d_id = $2 order by no_o_id limit 1 for update", w, d)
                is not [[int order]])
            {
                continue;
            }

            client.Change("delete from new_order where no_w_id = $1 and no_d_id = $2 and no_o_id = $3", w, d, order);
            object customer = client.Query(
                "update orders set o_carrier_id = $4 where o_w_id = $1 and o_d_id = $2 and o_id = $3 returning o_c_id",
                w, d, order, carrier)[0][0];
            decimal total = client.Query(
                "update order_line set ol_delivery_d = now() where ol_w_id = $1 and ol_d_id = $2 and ol_o_id = $3 returning ol_amount",
                w, d, order).Sum(static line => (decimal)line[0]);
            client.Change($"update customer set c_balance = c_balance + $4, c_delivery_cnt = c_delivery_cnt + 1 {OfCustomer}",
                w, d, customer, total);
        }
    }

    private static void ShowStockLevel(Client client, int w)
    {
        int d = 1 + (client.Number % TpccData.Districts);
        object next = client.Query("select d_next_o_id from district where d_w_id = $1 and d_id = $2", w, d)[0][0];
        client.Query("""
            select count(distinct s_i_id) from order_line, stock
            where ol_w_id = $1 and ol_d_id = $2 and ol_o_id < $3 and ol_o_id >= $3 - 20
                and s_w_id = $1 and s_i_id = ol_i_id and s_quantity < $4
            """, w, d, next, client.Between(10, 20));
    }

    private void Run(Client client)
    {
        int w = 1 + (client.Number % data.Warehouses), d = client.Between(1, TpccData.Districts), kind = client.Between(1, 100);
        using DbTransaction transaction = client.Begin();
        if (kind <= 45 && !TryOrder(client, w, d))
            return;
        if (kind is > 45 and <= 88)
            Pay(client, w, d);
        else if (kind is > 88 and <= 92)
            ShowOrderStatus(client, w, d);
        else if (kind is > 92 and <= 96)
            Deliver(client, w);
        else if (kind > 96)
            ShowStockLevel(client, w);
        transaction.Commit();
    }

    private int ChooseOtherThan(Client client, int w) =>
        data.Warehouses == 1 ? w : 1 + ((w + client.Random.Next(data.Warehouses - 1)) % data.Warehouses);

    /// <returns>False for the one order in a hundred whose last item does not exist, which is rolled back.</returns>
    private bool TryOrder(Client client, int w, int d)
    {
        // The lines are sorted, so that two orders do not deadlock on their stock.
        (int Item, int Supplier)[] lines = [.. Enumerable.Range(0, client.Between(5, 15))
            .Select(_ => (data.ChooseItem(client.Random), client.Between(1, 100) == 1 ? ChooseOtherThan(client, w) : w)).Order()];
        if (client.Between(1, 100) == 1)
            lines[^1].Item = data.Items + 1;
        int c = data.ChooseCustomer(client.Random);
        client.Query($"select c_discount, c_last, c_credit, w_tax from customer join warehouse on w_id = c_w_id {OfCustomer}", w, d, c);
        object order = client.Query(
            "update district set d_next_o_id = d_next_o_id + 1 where d_w_id = $1 and d_id = $2 returning d_next_o_id - 1, d_tax",
            w, d)[0][0];
        client.Change("insert into orders values ($1, $2, $3, $4, now(), null, $5, $6)",
            w, d, order, c, lines.Length, Array.TrueForAll(lines, line => line.Supplier == w) ? 1 : 0);
        client.Change("insert into new_order values ($1, $2, $3)", w, d, order);
        for (int i = 0; i < lines.Length; i++)
        {
            (int item, int supplier) = lines[i];
            if (client.Query("select i_price, i_name, i_data from item where i_id = $1", item) is not [[decimal price, ..]])
                return false;
            object[] stock = client.Query(s_stockOfDistrict[d - 1], supplier, item)[0];
            int quantity = client.Between(1, 10), left = (int)stock[0] - quantity;
            client.Change("""
                update stock set s_quantity = $3, s_ytd = s_ytd + $4, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + $5
                where s_w_id = $1 and s_i_id = $2
                """, supplier, item, left >= 10 ? left : left + 91, quantity, supplier == w ? 0 : 1);
            client.Change("insert into order_line values ($1, $2, $3, $4, $5, $6, null, $7, $8, $9)",
                w, d, order, i + 1, item, supplier, quantity, quantity * price, stock[2]);
        }

        return true;
    }

    private void Pay(Client client, int w, int d)
    {
        decimal amount = client.Between(100, 500_000) / 100m;
        (int cw, int cd) = client.Between(1, 100) <= 85 ? (w, d) : (ChooseOtherThan(client, w), client.Between(1, TpccData.Districts));
        object warehouse = client.Query(
            "update warehouse set w_ytd = w_ytd + $2 where w_id = $1 returning w_name, w_street_1, w_street_2, w_city, w_state, w_zip",
            w, amount)[0][0];
        object district = client.Query("""
            update district set d_ytd = d_ytd + $3 where d_w_id = $1 and d_id = $2
            returning d_name, d_street_1, d_street_2, d_city, d_state, d_zip
            """, w, d, amount)[0][0];
        int c = FindCustomer(client, cw, cd);
        object credit = client.Query($"""
            update customer set c_balance = c_balance - $4, c_ytd_payment = c_ytd_payment + $4, c_payment_cnt = c_payment_cnt + 1
            {OfCustomer}
            returning c_credit, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state, c_zip, c_phone, c_since, c_credit_lim,
                c_discount, c_balance
            """, cw, cd, c, amount)[0][0];
        if (credit is "BC")
        {
            client.Query($"update customer set c_data = left($4 || c_data, 500) {OfCustomer} returning left(c_data, 200)",
                cw, cd, c, $"{c} {cd} {cw} {d} {w} {amount} ");
        }

        client.Change("insert into history values ($1, $2, $3, $4, $5, now(), $6, $7)",
            cw, cd, c, w, d, amount, $"{warehouse}    {district}");
    }

    private void ShowOrderStatus(Client client, int w, int d)
    {
        int c = FindCustomer(client, w, d);
        client.Query($"select c_balance, c_first, c_middle, c_last from customer {OfCustomer}", w, d, c);
        object order = client.Query(
            "select o_id, o_entry_d, o_carrier_id from orders where o_w_id = $1 and o_d_id = $2 and o_c_id = $3 order by o_id desc limit 1",
            w, d, c)[0][0];
        client.Query("""
            select ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d from order_line
            where ol_w_id = $1 and ol_d_id = $2 and ol_o_id = $3
            """, w, d, order);
    }

    // Three customers in five give their last name, which selects the middle one of those who have it.
    private int FindCustomer(Client client, int w, int d)
    {
        if (client.Between(1, 100) > 60)
            return data.ChooseCustomer(client.Random);
        List<object[]> named = client.Query(
            "select c_id from customer where c_w_id = $1 and c_d_id = $2 and c_last = $3 order by c_first",
            w, d, data.ChooseName(client.Random));
        return (int)named[(named.Count - 1) / 2][0];
    }
}
