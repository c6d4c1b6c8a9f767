"""Fills a new Tryton database with one customer, a sale and a product in stock. Usage: tryton.py CONFIG"""

import sys
from decimal import Decimal

from trytond.config import config

# Its other modules read this when they are imported.
config.update_etc(sys.argv[1])

from trytond.pool import Pool
from trytond.transaction import Transaction

Pool.start()
pool = Pool("erp")
pool.init()


def create(model: str, **values: object) -> int:
    return int(pool.get(model).create([values])[0].id)


def find(model: str, field: str, value: str) -> int:
    return int(pool.get(model).search([(field, "=", value)])[0].id)


with Transaction().start("erp", 0) as transaction:
    euro = create("currency.currency", name="Euro", code="EUR", symbol="€")
    company = create("company.company", party=create("party.party", name="Acme"), currency=euro)
    admin = pool.get("res.user")(find("res.user", "login", "admin"))
    admin.write([admin], {"companies": [("add", [company])], "company": company})
    with transaction.set_context(company=company):
        customer = create("party.party", name="Example Trading GmbH")
        create("party.contact_mechanism", party=customer, type="phone", value="+493023125901")
        create("sale.sale", party=customer, company=company, currency=euro, description="Two headsets")
        unit = find("product.uom", "symbol", "u")
        template = create("product.template", name="Headset", type="goods", default_uom=unit)
        move = create(
            "stock.move",
            product=create("product.product", template=template),
            uom=unit,
            quantity=42,
            from_location=find("stock.location", "type", "lost_found"),
            to_location=find("stock.location", "code", "STO"),
            company=company,
            unit_price=Decimal(0),
            currency=euro,
        )
        pool.get("stock.move").do([pool.get("stock.move")(move)])
    transaction.commit()
